"""Certificate requests and certificates, in the API's base64 form."""

import base64
import ssl
from functools import cache

from kubediff.clusters import output_of

from .client import Json


@cache
def request(subject: str, alternative_names: str) -> str:
    """Cached, so that both clusters get the same key."""
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-"]
    extension = ["-addext", f"subjectAltName={alternative_names}"] if alternative_names else []
    pem = output_of("openssl", "req", "-new", *key, "-subj", subject, *extension)
    return base64.b64encode(pem[pem.index("-----BEGIN CERTIFICATE REQUEST") :].encode()).decode()


@cache
def describe(certificate: str) -> Json:
    """The parts of a certificate that depend neither on the CA nor on the time."""

    def show(*options: str) -> str:
        return output_of("openssl", "x509", "-noout", *options, stdin=base64.b64decode(certificate).decode())

    start, end = (ssl.cert_time_to_seconds(line.partition("=")[2]) for line in show("-dates").splitlines())
    extensions = {name: show("-ext", name) for name in ("keyUsage", "extendedKeyUsage", "basicConstraints", "subjectAltName")}
    return {"subject": show("-subject"), "key": show("-pubkey"), "lifetime_s": end - start, **extensions}
