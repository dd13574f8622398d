"""A CSI node plugin for tests: its one volume is the folder /run/csi. It prints the calls that change something."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import grpc

SOCKET = "/var/lib/kubelet/plugins_registry/test.sock"


def encode(*texts):
    """A message whose fields 1, 2 … are short texts."""
    return b"".join(bytes([number << 3 | 2, len(text)]) + text.encode() for number, text in enumerate(texts, 1))


def decode(message):
    """The fields of a message that has only texts and messages, each below 16 KiB."""
    fields = {}
    while message:
        start, length = (2, message[1]) if message[1] < 128 else (3, message[1] - 128 + (message[2] << 7))
        fields[message[0] >> 3], message = message[start:start + length], message[start + length:]
    return fields


ANSWERS = {
    "GetInfo": encode("CSIPlugin", "csi.test"),
    "NotifyRegistrationStatus": b"",
    "NodeGetInfo": encode("node"),
    "NodeGetCapabilities": bytes.fromhex("0a040a020801"),  # STAGE_UNSTAGE_VOLUME
}
COMMANDS = {
    "NodeStageVolume": lambda fields: ["mount", "--bind", "/run/csi", fields[3]],
    "NodePublishVolume": lambda fields: ["mount", "--bind", "--mkdir", fields[3], fields[4]],
    "NodeUnpublishVolume": lambda fields: ["umount", fields[2]],
    "NodeUnstageVolume": lambda fields: ["umount", fields[2]],
}


def answer(method, request):
    if method in COMMANDS:
        subprocess.run(COMMANDS[method](decode(request)), check=True)
        print(method, flush=True)
    return ANSWERS.get(method, b"")


class Driver(grpc.GenericRpcHandler):
    def service(self, call):
        return grpc.unary_unary_rpc_method_handler(lambda request, _: answer(call.method.split("/")[-1], request))


if __name__ == "__main__":
    os.mkdir("/run/csi")
    server = grpc.server(ThreadPoolExecutor(1), [Driver()])
    server.add_insecure_port(f"unix:{SOCKET}")
    server.start()
    server.wait_for_termination()
