"""The peer protocol, the backup format and `trireme.v1` keep every method, field and value that the previous release had.

`api/proto/released` has its list. A field may leave it only if no backup has it, and that release neither sets nor needs it.
`test_protocols.py FOLDER` prints the list of the `.proto` files in a folder.
"""

import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROTO = ROOT / "api/proto"


def wire_facts(folder):
    from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorSet
    from grpc_tools import protoc

    def of_types(scope, messages, enums):
        for enum in enums:
            yield from (f"{scope}.{enum.name} {value.number} {value.name}" for value in enum.value)
        for message in messages:
            for field in message.field:
                kind = field.type_name[1:] or FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
                yield f"{scope}.{message.name} {field.number} {field.name} {'repeated ' * (field.label == field.LABEL_REPEATED)}{kind}"
            yield from of_types(f"{scope}.{message.name}", message.nested_type, message.enum_type)

    files = [str(file) for pattern in ("peer.proto", "backup.proto", "trireme/v1/*.proto") for file in sorted(folder.glob(pattern))]
    with tempfile.NamedTemporaryFile() as output:
        assert protoc.main(["protoc", f"-I{folder}", f"--descriptor_set_out={output.name}", *files]) == 0
        descriptors = FileDescriptorSet.FromString(output.read())
    for file in descriptors.file:
        yield from of_types(file.package, file.message_type, file.enum_type)
        for service in file.service:
            for method in service.method:
                yield (f"{file.package}.{service.name}/{method.name} {'stream ' * method.client_streaming}{method.input_type[1:]}"
                       f" {'stream ' * method.server_streaming}{method.output_type[1:]}")


class Protocols(unittest.TestCase):
    def test_nothing_of_a_release_is_gone_or_changed(self):
        today = {*wire_facts(PROTO / "proto"), *wire_facts(ROOT / "raft/proto/proto")}
        releases = sorted((PROTO / "released").iterdir())
        self.assertTrue(releases)
        for release in releases:
            self.assertEqual([line for line in release.read_text().splitlines() if line not in today], [], release.name)


if __name__ == "__main__":
    print(*wire_facts(Path(sys.argv[1])), sep="\n")
