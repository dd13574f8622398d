"""A master that answers each call from a script. It sends what real masters send only by chance, or in another release."""

import importlib
import queue
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from common import WAIT_SECONDS

# grpc.health.v1's status SERVING.
SERVING = b"\x08\x01"


class ScriptedMaster:
    """Serves Store/Watch, Store/List and Objects/WatchBatches. Other calls are UNIMPLEMENTED.

    A step of the script is the fields of a message, or the name of the status that ends the stream, with the API's reason after a space.
    """

    def __init__(self) -> None:
        sys.path.append("installed")
        self._grpc = grpc = importlib.import_module("grpc")
        store, objects = (importlib.import_module(f"trireme.v1.{name}_pb2") for name in ("store", "objects"))
        # Each stream's request, and the queue of its steps.
        self._streams: queue.SimpleQueue[tuple[Any, queue.SimpleQueue[Any]]] = queue.SimpleQueue()

        def scripted(request: Any, response: Any) -> Any:
            return grpc.unary_stream_rpc_method_handler(partial(self._answer, response), request.FromString, response.SerializeToString)

        services = {
            "grpc.health.v1.Health": {"Watch": grpc.unary_stream_rpc_method_handler(self._signs_of_life)},
            "trireme.v1.Objects": {"WatchBatches": scripted(objects.WatchBatchesRequest, objects.ObjectEventBatch)},
            "trireme.v1.Store": {
                "Watch": scripted(store.WatchRequest, store.WatchResponse),
                "List": scripted(store.ListRequest, store.ListResponse),
            },
        }
        self._server = grpc.server(ThreadPoolExecutor(32), [grpc.method_handlers_generic_handler(*each) for each in services.items()])
        identity = [Path(f"cluster/m1/tls/apiserver.{kind}").read_bytes() for kind in ("key", "crt")]
        self.address = f"127.0.0.1:{self._server.add_secure_port('127.0.0.1:0', grpc.ssl_server_credentials([identity]))}"
        self._server.start()

    def send(self, *steps: object) -> None:
        """Answers the latest result of `next_request`."""
        for step in steps:
            self._steps.put(step)

    def next_request(self) -> Any:
        request, self._steps = self._streams.get(timeout=WAIT_SECONDS)
        return request

    def close(self) -> None:
        self._server.stop(None).wait()

    def _answer(self, response: Any, request: Any, context: Any) -> Iterator[Any]:
        steps: queue.SimpleQueue[Any] = queue.SimpleQueue()
        if context.add_callback(lambda: steps.put("OK")):
            self._streams.put((request, steps))
            for step in iter(steps.get, "OK"):
                if isinstance(step, str):
                    code, _, reason = step.partition(" ")
                    context.set_trailing_metadata([("trireme-reason", reason)] if reason else [])
                    context.abort(self._grpc.StatusCode[code], "scripted")
                yield response(**step)

    def _signs_of_life(self, _request: bytes, context: Any) -> Iterator[bytes]:
        while context.is_active():
            yield SERVING
            time.sleep(0.5)
