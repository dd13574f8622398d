"""Plugins for tests: `device_plugin.py` serves them, and `device_plugin.py list` prints what the pod resources API says.

- `example.com/gpu` registers at `kubelet.sock`, has the devices a, b and c, and prefers the last ones.
- `example.com/nic` and the DRA driver `dra.test` have sockets in `plugins_registry`.

A device is unhealthy while `/run/ID.broken` exists. Each call about devices is printed as a line.
"""

import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc  # type: ignore
from csi_driver import decode

ROOT = "/var/lib/kubelet"
GPU_SOCKET = f"{ROOT}/device-plugins/gpu.sock"


def field(number: int, *values: int | str | bytes) -> bytes:
    """A repeated field of numbers below 128, or of texts and messages below 16 KiB."""
    def one(value: int | str | bytes) -> bytes:
        if isinstance(value, int):
            return bytes([number << 3, value])
        data = value.encode() if isinstance(value, str) else value
        length = [len(data)] if len(data) < 128 else [len(data) & 127 | 128, len(data) >> 7]
        return bytes([number << 3 | 2, *length]) + data
    return b"".join(map(one, values))


def texts(message: bytes, number: int) -> list[str]:
    return [value.decode() for value in decode(message).get(number, [])]


def log(*words: str) -> None:
    os.write(1, f"{' '.join(words)}\n".encode())


def lists(method: str, context: Any) -> Iterator[bytes]:
    last = None
    while context.is_active():
        broken = {name: os.path.exists(f"/run/{name}.broken") for name in "abc"}
        if broken != last and method == "ListAndWatch":
            yield field(1, *(field(1, name) + field(2, "Unhealthy" if it else "Healthy") for name, it in broken.items()))
        elif method != "ListAndWatch":
            yield field(1, *(field(1, field(1, "n1") + field(2, name)) + field(2, 1 + it) for name, it in broken.items()))
        last = broken
        # A DRA driver's reports expire, so it repeats them.
        time.sleep(0.1 if method == "ListAndWatch" else 2)


def claims(method: str, request: bytes) -> Iterator[bytes]:
    for claim in decode(request)[1]:
        (uid,), (name,) = texts(claim, 2), texts(claim, 3)
        log(method, name)
        device = field(2, "n1") + field(3, "a") + (field(4, "dra.test/device=a") if name == "cdi" else b"")
        yield field(1, uid) + field(2, field(1, device) if method == "NodePrepareResources" else b"")


def answer(info: bytes, method: str, request: bytes) -> bytes:
    match method:
        case "GetInfo":
            return info
        case "GetDevicePluginOptions":
            return field(1, 1) + field(2, 1)
        case "GetPreferredAllocation":
            wanted = decode(request)[1][0]
            return field(1, field(1, *sorted(texts(wanted, 1))[-decode(wanted)[3][0][0]:]))
        case "Allocate":
            ids = "".join(sorted(texts(decode(request)[1][0], 1)))
            log(method, ids)
            variable, mount = field(1, "DEVICES") + field(2, ids), field(1, "/driver") + field(2, "/etc") + field(3, 1)
            return field(1, field(1, variable) + field(2, mount) + field(3, field(1, "/dev/gpu") + field(2, "/dev/zero") + field(3, "r")))
        case "PreStartContainer":
            log(method, "".join(sorted(texts(request, 1))))
        case "NodePrepareResources" | "NodeUnprepareResources":
            return field(1, *claims(method, request))
    return b""


class Handler:
    def __init__(self, info: bytes) -> None:
        self.info = info

    def service(self, call: Any) -> Any:
        method = call.method.split("/")[-1]
        if "Watch" in method:
            return grpc.unary_stream_rpc_method_handler(lambda _, context: lists(method, context))
        return grpc.unary_unary_rpc_method_handler(lambda request, _: answer(self.info, method, request))


def serve(socket: str, info: bytes = b"") -> Any:
    server = grpc.server(ThreadPoolExecutor(8), [Handler(info)])
    server.add_insecure_port(f"unix:{socket}")
    server.start()
    return server


def method_of_agent(folder: str, method: str) -> Callable[[bytes], bytes]:
    socket = f"{ROOT}/{folder}/kubelet.sock"
    # As gRPC's clients in Go do.
    call = grpc.insecure_channel(f"unix:{socket}", [("grpc.default_authority", socket)]).unary_unary(method)
    return lambda request: bytes(call(request, timeout=60, wait_for_ready=True))


def pod_resources() -> dict[str, list[str]]:
    """The ids of devices and the names of claims, by container."""
    found = {}
    for pod in decode(method_of_agent("pod-resources", "/v1.PodResourcesLister/List")(b"")).get(1, []):
        for container in decode(pod)[3]:
            parts = [part for number in (2, 5) for part in decode(container).get(number, [])]
            found[f"{texts(pod, 1)[0]}/{texts(container, 1)[0]}"] = [name for part in parts for name in texts(part, 2)]
    return found


def main() -> None:
    for folder in (f"{ROOT}/plugins_registry/below", "/run/cdi"):
        os.makedirs(folder, exist_ok=True)
    with open("/run/cdi/test.json", "w") as spec:
        device = {"name": "a", "containerEdits": {"env": ["CDI=a"]}}
        json.dump({"cdiVersion": "0.5.0", "kind": "dra.test/device", "devices": [device]}, spec)
    nic = field(1, "DevicePlugin") + field(2, "example.com/nic") + field(4, "v1beta1")
    driver = field(1, "DRAPlugin") + field(2, "dra.test") + field(4, "v1.DRAPlugin", "v1.DRAResourceHealth")
    servers = [serve(f"{ROOT}/plugins_registry/below/nic.sock", nic), serve(f"{ROOT}/plugins_registry/dra.sock", driver)]
    while True:
        servers.append(serve(GPU_SOCKET))
        register = method_of_agent("device-plugins", "/v1beta1.Registration/Register")
        register(field(1, "v1beta1") + field(2, "gpu.sock") + field(3, "example.com/gpu"))
        while os.path.exists(GPU_SOCKET):
            time.sleep(0.1)


if __name__ == "__main__":
    if sys.argv[1:] == ["list"]:
        print(json.dumps(pod_resources()))
    else:
        main()
