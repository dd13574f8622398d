"""The client's certificates. Those from files are read for each connection, because they are renewed."""

from __future__ import annotations

import ssl
from contextlib import suppress

from .config import Config


class Certificates:
    def __init__(self, config: Config) -> None:
        self._config = config
        self._last_usable: tuple[bytes | None, ...] = (config.ca, config.key, config.certificate)

    def current(self) -> tuple[bytes | None, ...]:
        """CA, key and certificate. In the middle of a renewal a file may be missing, or not match the other: the previous ones stay."""
        with suppress(OSError):
            self._last_usable = self._read()
        return self._last_usable

    def _read(self) -> tuple[bytes | None, ...]:
        files = self._config.pem_files
        ca, key, certificate = self._config.ca, self._config.key, self._config.certificate
        check = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if ca in files:
            check.load_verify_locations(files[ca])
        if certificate in files and key in files:
            check.load_cert_chain(files[certificate], files[key], password="")
        return tuple(files[pem].read_bytes() if pem in files else pem for pem in (ca, key, certificate))
