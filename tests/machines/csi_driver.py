"""A CSI node plugin for tests: `csi_driver.py NODE_ID [CAPABILITY...]`.

Its volumes are the folders in /run/csi. It prints each call about a volume as a line of JSON, with the request's fields by number.
A call waits while a file named after the volume and `.slow` exists; with `.busy`, it is not unstaged.
/run/csi/limit has the node's limit of volumes.
"""

import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc

SOCKET = "/var/lib/kubelet/plugins_registry/test.sock"
LIMIT = "/run/csi/limit"


def encode(*values: int | str | bytes) -> bytes:
    """A message whose fields 1, 2 … are numbers below 128, or short texts and messages."""
    def field(number: int, value: int | str | bytes) -> bytes:
        if isinstance(value, int):
            return bytes([number << 3, value])
        return bytes([number << 3 | 2, len(value)]) + (value.encode() if isinstance(value, str) else value)
    return b"".join(field(number, value) for number, value in enumerate(values, 1))


def decode(message: bytes) -> dict[int, list[bytes]]:
    """The fields of a message that has only texts and messages below 16 KiB, and truth values."""
    fields: dict[int, list[bytes]] = {}
    while message:
        start, length = (2, message[1]) if message[1] < 128 else (3, message[1] - 128 + (message[2] << 7))
        start, length = (start, length) if message[0] & 7 else (1, 1)
        fields.setdefault(message[0] >> 3, []).append(message[start:start + length])
        message = message[start + length:]
    return fields


def mount(source: str | bytes, target: bytes) -> None:
    if target not in open("/proc/self/mounts", "rb").read():
        subprocess.run(["mount", "--bind", "--mkdir", source, target], check=True)


def answer(method: str, request: bytes, context: grpc.ServicerContext) -> bytes:
    if "Volume" not in method:
        capabilities = b"".join(encode(encode(encode(int(number)))) for number in sys.argv[2:])
        limit = int(open(LIMIT).read() or 0) if os.path.exists(LIMIT) else 0
        return {"GetInfo": encode("CSIPlugin", "csi.test"), "NodeGetInfo": encode(sys.argv[1], limit),
                "NodeGetCapabilities": capabilities}.get(method, b"")
    fields = decode(request)
    shown = {number: b"".join(values).decode("latin-1") for number, values in fields.items()}
    os.write(1, json.dumps({"method": method, **shown}).encode() + b"\n")
    folder = f"/run/csi/{shown[1]}"
    while os.path.exists(f"{folder}.slow"):
        time.sleep(0.1)
    if not os.path.isdir(folder):
        context.abort(grpc.StatusCode.NOT_FOUND, "no such volume")
    if method == "NodeUnstageVolume" and os.path.exists(f"{folder}.busy"):
        context.abort(grpc.StatusCode.INTERNAL, "the device is busy")
    match method:
        case "NodeStageVolume":
            mount(folder, fields[3][0])
        case "NodePublishVolume":
            mount(fields[3][0], fields[4][0])
        case "NodeUnpublishVolume" | "NodeUnstageVolume":
            subprocess.run(["umount", "--quiet", fields[2][0]])
        case "NodeGetVolumeStats":
            return encode(encode(70, 100, 30, 1))
    return b""


class Driver(grpc.GenericRpcHandler):
    def service(self, call: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        return grpc.unary_unary_rpc_method_handler(lambda *arguments: answer(call.method.split("/")[-1], *arguments))


if __name__ == "__main__":
    server = grpc.server(ThreadPoolExecutor(8), [Driver()])
    server.add_insecure_port(f"unix:{SOCKET}")
    server.start()
    server.wait_for_termination()
