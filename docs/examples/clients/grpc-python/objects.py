"""Applies a ConfigMap for each line of standard input and watches it change, over trireme.v1. Masters may fail meanwhile.

    pip install grpcio grpcio-tools
    python -m grpc_tools.protoc -I api/proto/proto --python_out=. --grpc_python_out=. trireme/v1/objects.proto
    seq 3 | python docs/examples/clients/grpc-python/objects.py 127.0.0.1:6440 .trireme
"""

import json
import pathlib
import sys
import time

sys.path.insert(0, ".")

import grpc
from trireme.v1 import objects_pb2 as pb
from trireme.v1 import objects_pb2_grpc

TARGET = pb.ObjectRef(api_version="v1", resource="configmaps", namespace="default", name="example")


def repeated(call):
    """The result of a call that does no harm when it is made twice."""
    for _ in range(100):
        try:
            return call()
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            time.sleep(0.1)
    return call()


def main():
    address, folder = sys.argv[1], pathlib.Path(sys.argv[2])
    files = [(folder / name).read_bytes() for name in ("ca.crt", "admin.key", "admin.crt")]
    with grpc.secure_channel(address, grpc.ssl_channel_credentials(*files)) as channel:
        objects = objects_pb2_grpc.ObjectsStub(channel)
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": TARGET.name}}
        seen = objects.Create(pb.WriteObjectRequest(target=TARGET, json=json.dumps(config).encode()))
        for line in sys.stdin:
            config["data"] = {"line": line.strip()}
            options = pb.WriteOptions(field_manager="example")
            apply = pb.PatchObjectRequest(target=TARGET, type="APPLY", patch=json.dumps(config).encode(), options=options)
            repeated(lambda: objects.Patch(apply, timeout=20))

            # A watch goes on after the last version that was seen, at whichever master.
            watch = pb.WatchObjectsRequest(target=TARGET, resource_version=seen.resource_version)
            seen = repeated(lambda: next(e.object for e in objects.Watch(watch, timeout=20) if e.type != e.BOOKMARK))
            print("saw", json.loads(seen.json)["data"]["line"], flush=True)
        objects.Delete(pb.DeleteObjectRequest(target=TARGET))


main()
