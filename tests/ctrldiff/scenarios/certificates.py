"""The approval and signing of CertificateSigningRequests."""

from .. import x509
from ..scenario import Steps, scenario
from ..world import World

KIND = "CertificateSigningRequest"
CLIENT = "kubernetes.io/kube-apiserver-client"
KUBELET = "kubernetes.io/kube-apiserver-client-kubelet"
SERVING = "kubernetes.io/kubelet-serving"
NODE = "/O=system:nodes/CN=system:node:a"
# The signer, the subject, its alternative names, and the usages.
REQUESTS = [
    (CLIENT, "/O=team/CN=ann", "", "client auth"),
    (CLIENT, "/O=team/CN=bob", "DNS:bob.example,email:bob@example.com", "digital signature,key encipherment,client auth"),
    (CLIENT, "/CN=cy", "", "client auth,server auth"),
    (KUBELET, NODE, "", "digital signature,client auth"),
    (KUBELET, "/O=team/CN=system:node:a", "", "digital signature,client auth"),
    (KUBELET, NODE, "DNS:a.example", "digital signature,client auth"),
    (SERVING, NODE, "DNS:a.example,IP:192.0.2.1", "digital signature,server auth"),
    (SERVING, NODE, "", "digital signature,server auth"),
    (SERVING, NODE, "DNS:a.example,email:a@example.com", "digital signature,server auth"),
    ("example.com/other", "/CN=dee", "", "client auth"),
]


@scenario(recovers=True)
def certificate_requests(w: World) -> Steps:
    for number, (signer, subject, names, usages) in enumerate(REQUESTS):
        spec = {"signerName": signer, "request": x509.request(subject, names), "usages": usages.split(",")}
        w.create(KIND, f"r{number}", spec={**spec, "expirationSeconds": w.random.choice([None, 600, 86_400, 100_000_000])})
        yield f"{signer} for {subject} {names}: {usages}"
        decision = w.random.choice(["Approved"] * 5 + ["Denied"])
        if not w.get(KIND, f"r{number}").get("status"):
            w.decide(f"r{number}", decision)
        yield f"{decision}, unless a controller has decided"
