"""What the protos of trireme.v1 promise, through the installed Python client. KUBECONFIG and TRIREME_MASTERS name three masters."""

import dataclasses
import http.client
import json
import os
import ssl
import tempfile
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from trireme import Client, Config, ConfigError, ref
from trireme.v1 import maintenance_pb2 as maintenance
from trireme.v1 import objects_pb2 as objects
from trireme.v1 import objects_pb2_grpc, store_pb2_grpc
from trireme.v1 import store_pb2 as store

CONFIG = Config.from_environment()
DIRECTORY = Path(os.environ["KUBECONFIG"]).parent
MASTERS = [Client(dataclasses.replace(CONFIG, masters=[master])) for master in CONFIG.masters]
CLIENT = MASTERS[0]
# With gRPC's defaults, and without retries.
CHANNEL = grpc.secure_channel(CONFIG.masters[0], grpc.ssl_channel_credentials(CONFIG.ca, CONFIG.key, CONFIG.certificate))
STORE = store_pb2_grpc.StoreStub(CHANNEL)
OBJECTS = objects_pb2_grpc.ObjectsStub(CHANNEL)
SECONDS = 60
POD_SPEC = {"containers": [{"name": "c", "image": "i"}]}


def named(name, **fields):
    return {"metadata": {"name": name}, **fields}


class Case(unittest.TestCase):
    def setUp(self):
        self.id = uuid.uuid4().hex
        self.key = f"/{self.id}/".encode()
        self.prefix = {"start": self.key, "prefix": True}
        CLIENT.create_object(ref("v1", "namespaces"), named(self.id))

    def secrets(self, name=""):
        return ref("v1", "secrets", self.id, name)

    def fails(self, code, call, *arguments, **options):
        """Returns the trailers."""
        with self.assertRaises(grpc.RpcError) as raised:
            call(*arguments, **options)
        self.assertEqual(raised.exception.code().name, code, raised.exception.details())
        return dict(raised.exception.trailing_metadata())

    def compact(self):
        floor = CLIENT.put("/compacted", "")
        CLIENT.call("Maintenance/Compact", maintenance.CompactRequest(revision=floor))
        return floor


class RequestIds(Case):
    def once(self, write):
        """Sends a write to all masters at once, and then again. All attempts must get one response."""
        key = uuid.uuid4().hex
        with ThreadPoolExecutor() as pool:
            responses = list(pool.map(lambda master: write(master, key), MASTERS))
        self.assertEqual(responses, [write(CLIENT, key)] * len(MASTERS))
        return responses[0]

    def test_a_transaction_keeps_its_results_until_a_compaction(self):
        lease = self.once(lambda master, key: master.call("Store/GrantLease", store.GrantLeaseRequest(ttl_seconds=600), key))
        CLIENT.put(self.key + b"old", "")
        put = {"put": {"key": self.key, "value": b"1", "lease": lease.id}}
        then = [{"delete": {"keys": {"start": self.key + b"old"}}}, put, {"range": {"keys": self.prefix}}]
        first = self.once(lambda master, _: master.txn(self.id, then=then))
        self.assertEqual((first.results[0].delete.deleted, [entry.version for entry in first.results[2].range.entries]), (1, [1]))
        self.assertEqual(self.once(lambda master, key: master.call("Store/RevokeLease", store.LeaseRef(id=lease.id), key)).deleted, 1)
        self.assertEqual(CLIENT.txn(self.id, then=then), first)
        self.compact()
        self.assertEqual(CLIENT.txn(self.id, then=then), store.TxnResponse(revision=first.revision, succeeded=True, results_lost=True))
        self.assertIsNone(CLIENT.get(self.key))
        self.fails("INVALID_ARGUMENT", CLIENT.txn, self.id, then=[put])
        self.fails("INVALID_ARGUMENT", CLIENT.txn, "x" * 256)

    def test_each_verb_is_applied_once(self):
        new = {"metadata": {"generateName": "s-"}}
        created = self.once(lambda master, _: master.create_object(self.secrets(), new, self.id))
        target = self.secrets(created["metadata"]["name"])
        self.once(lambda master, key: master.update_object(target, created | {"data": {"a": "YQ=="}}, key))
        self.once(lambda master, key: master.patch_object(target, [{"op": "remove", "path": "/data/a"}], key, type="JSON"))
        self.once(lambda master, key: master.delete_object(target, key))
        self.assertEqual(CLIENT.create_object(self.secrets(), new, self.id), created)
        self.compact()
        late = CLIENT.create_object(self.secrets(), new, self.id)
        self.assertEqual((late["status"], late["details"]["name"]), ("Success", target.name))
        self.assertEqual(CLIENT.list_objects(self.secrets())[0], [])

    def test_services_and_subresources_are_written_once(self):
        service = named("s", spec={"ports": [{"port": 80}]})
        self.once(lambda master, key: master.create_object(ref("v1", "services", self.id), service, key))
        template = {"metadata": {"labels": {"a": "b"}}, "spec": POD_SPEC}
        CLIENT.create_object(ref("v1", "replicationcontrollers", self.id), named("r", spec={"replicas": 0, "template": template}))
        scale = ref("v1", "replicationcontrollers", self.id, "r", "scale")
        self.assertEqual(self.once(lambda master, key: master.patch_object(scale, {"spec": {"replicas": 1}}, key))["kind"], "Scale")
        # The controller's pod shows that the namespace has its ServiceAccount.
        next(kind for kind, _ in CLIENT.watch_objects(ref("v1", "pods", self.id)) if kind == "ADDED")
        for _ in range(2):
            pod = CLIENT.create_object(ref("v1", "pods", self.id), named("p", spec=POD_SPEC | {"schedulerName": "none"}))
            eviction = named("p", apiVersion="policy/v1", kind="Eviction")
            CLIENT.create_object(ref("v1", "pods", self.id, "p", "eviction"), eviction, self.id)
        self.assertEqual(CLIENT.get_object(ref("v1", "pods", self.id, "p")), pod)

    def test_a_refusal_and_a_write_without_a_change_are_outcomes_too(self):
        self.fails("NOT_FOUND", CLIENT.delete_object, self.secrets("a"), self.id)
        created = CLIENT.create_object(self.secrets(), named("a"))
        self.fails("NOT_FOUND", CLIENT.delete_object, self.secrets("a"), self.id)
        for _ in range(2):
            self.assertEqual(CLIENT.patch_object(self.secrets("a"), {"data": None}, self.id + "2"), created)
            CLIENT.patch_object(self.secrets("a"), {"data": {"a": "YQ=="}})

    def test_a_retried_delete_of_a_collection_spares_newer_objects(self):
        CLIENT.create_object(self.secrets(), named("a"))
        self.assertEqual(CLIENT.delete_collection(self.secrets(), label_selector="none"), 0)
        self.assertEqual(CLIENT.delete_collection(self.secrets(), dry_run=True), 1)
        self.assertEqual(self.once(lambda master, _: master.delete_collection(self.secrets(), self.id)), 1)
        newer = [CLIENT.create_object(self.secrets(), named(name)) for name in "ab"]
        self.assertEqual(CLIENT.delete_collection(self.secrets(), self.id), 1)
        self.assertEqual(CLIENT.list_objects(self.secrets())[0], newer)

    def test_rest_takes_an_idempotency_key_for_each_user(self):
        context = ssl.create_default_context(cafile=DIRECTORY / "ca.crt")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(DIRECTORY / "admin.crt", DIRECTORY / "admin.key")

        def post(master, user, prefix):
            connection = http.client.HTTPSConnection(CONFIG.masters[master], context=context, timeout=SECONDS)
            self.addCleanup(connection.close)
            headers = {"Idempotency-Key": self.id, "Impersonate-User": user, "Impersonate-Group": "system:masters"}
            body = json.dumps({"metadata": {"generateName": prefix}})
            connection.request("POST", f"/api/v1/namespaces/{self.id}/secrets", body, headers | {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.getheader("Idempotent-Replayed"), response.read()

        first = post(0, "jane", "a")
        self.assertEqual(post(1, "jane", "a"), (201, "true", first[2]))
        self.assertEqual([first[:2], post(2, "jane", "b")[:2], post(2, "joe", "b")[:2]], [(201, None), (422, None), (201, None)])
        self.assertEqual(len(CLIENT.list_objects(self.secrets())[0]), 2)


class Store(Case):
    def test_reads_at_a_revision_and_their_errors(self):
        def get(**freshness):
            return STORE.Get(store.GetRequest(key=self.key, freshness=freshness), SECONDS).entry.value

        first = CLIENT.put(self.key, "1", mod_revision=0)
        self.assertIsNone(CLIENT.put(self.key, "x", mod_revision=0))
        CLIENT.put(self.key, "2", mod_revision=first)
        self.assertEqual([get(exact=first), get(at_least=first), get(local=True)], [b"1", b"2", b"2"])
        self.fails("OUT_OF_RANGE", get, exact=1 << 40)
        floor = self.compact()
        self.assertEqual(self.fails("OUT_OF_RANGE", get, exact=first)["trireme-compacted-revision"], str(floor))
        self.fails("OUT_OF_RANGE", next, CLIENT.watch(self.key, first))
        self.assertEqual([CLIENT.delete(self.key), CLIENT.delete(self.key)], [True, False])

    def test_a_refused_transaction_changes_nothing_and_says_so(self):
        puts = {"INVALID_ARGUMENT": {}, "PERMISSION_DENIED": {"key": b"/registry/a"}, "NOT_FOUND": {"key": b"a", "lease": 1}}
        for code, put in puts.items():
            self.assertEqual(self.fails(code, CLIENT.txn, then=[{"put": {"key": self.key}}, {"put": put}])["trireme-applied"], "no")
        self.assertIsNone(CLIENT.get(self.key))

    def test_streams_split_large_entries(self):
        sizes = [900_000, 3_500_000]
        revision = CLIENT.txn(then=[{"put": {"key": self.key + bytes([n]), "value": bytes(size)}} for n, size in enumerate(sizes)]).revision
        self.assertEqual([len(page.entries[0].value) for page in STORE.List(store.ListRequest(keys=self.prefix), SECONDS)], sizes)
        [page] = STORE.List(store.ListRequest(keys=self.prefix, limit=1, keys_only=True), SECONDS)
        self.assertEqual((page.more, [entry.value for entry in page.entries]), (True, [b""]))
        watch = STORE.Watch(store.WatchRequest(keys=self.prefix, after=revision - 1), SECONDS)
        self.assertEqual([next(watch).progress >= revision for _ in range(3)], [False, False, True])
        elsewhere = CLIENT.put("/elsewhere", "")
        self.assertFalse(next(message for message in watch if message.progress >= elsewhere).events)
        events = CLIENT.watch(self.key, revision - 1)
        self.assertEqual([next(events).entry for _ in sizes], CLIENT.get_prefix(self.key)[0])

    def test_leases_are_renewed_and_revoked(self):
        lease = CLIENT.grant_lease(600).id
        CLIENT.put(self.key, "", lease)
        self.assertGreater(MASTERS[1].renew_lease(lease).remaining_ms, 500_000)
        events = CLIENT.watch(self.key)
        CLIENT.revoke_lease(lease)
        self.assertEqual(next(events).kind, store.Event.DELETE)
        self.fails("NOT_FOUND", CLIENT.renew_lease, lease)
        self.fails("NOT_FOUND", CLIENT.call, "Store/GetLease", store.LeaseRef(id=lease))
        self.fails("INVALID_ARGUMENT", CLIENT.grant_lease, 0)
        self.assertEqual(CLIENT.grant_lease(1).ttl_seconds, 2)

    def test_reflection_has_both_versions_and_gzip_has_a_limit(self):
        for version in ("v1", "v1alpha"):
            ask = CHANNEL.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo")
            # The message is `list_services`.
            self.assertIn(b"trireme.v1.Store", next(ask(iter([b"\x3a\x64" + b"*" * 100]), SECONDS, compression=grpc.Compression.Gzip)))
        self.fails("RESOURCE_EXHAUSTED", STORE.Get, store.GetRequest(key=bytes(18 << 20)), SECONDS, compression=grpc.Compression.Gzip)


class Objects(Case):
    def test_a_watch_resumes_within_its_initial_objects_and_marks_their_end(self):
        def watch(version, count):
            events = OBJECTS.Watch(objects.WatchObjectsRequest(target=self.secrets(), resource_version=version), SECONDS)
            return [next(events) for _ in range(count)]

        created = [CLIENT.create_object(self.secrets(), named(name)) for name in "cba"]
        first, *rest, end = watch("0", 4)
        self.assertEqual((watch(first.object.resource_version, 2), end.type), (rest, end.BOOKMARK))
        events = CLIENT.watch_objects(self.secrets())
        self.assertEqual([next(events)[1] for _ in created], created)
        CLIENT.delete_object(self.secrets("a"))
        self.assertEqual([next(events)[0], next(events)[0]], ["BOOKMARK", "DELETED"])

    def test_a_list_is_not_older_than_its_version(self):
        created = [CLIENT.create_object(self.secrets(), named(name)) for name in "ab"]
        self.compact()
        self.assertEqual(CLIENT.list_objects(self.secrets(), resource_version="2", limit=1)[0], created)

    def test_default_pages_fit_a_message(self):
        for name in "abcde":
            CLIENT.create_object(self.secrets(), named(name, stringData={"a": "x" * 700_000}))
        history = objects.HistoryRequest(selector={"resource": "secrets", "namespace": self.id}, objects=True)
        for call, request in [(OBJECTS.List, objects.ListObjectsRequest(target=self.secrets())), (OBJECTS.History, history)]:
            pages = [call(request, SECONDS)]
            while pages[-1].continue_token:
                request.continue_token = pages[-1].continue_token
                pages.append(call(request, SECONDS))
            self.assertEqual(sum(len(page.items) for page in pages), 5)

    def test_failures_have_a_reason(self):
        stale = CLIENT.create_object(self.secrets(), named("a"))
        CLIENT.patch_object(self.secrets("a"), {"data": {"a": "YQ=="}})
        for reason, trailers in [
            ("Conflict", self.fails("ABORTED", CLIENT.update_object, self.secrets("a"), stale)),
            ("Conflict", self.fails("ABORTED", CLIENT.delete_object, self.secrets("a"), uid="other")),
            ("AlreadyExists", self.fails("ALREADY_EXISTS", CLIENT.create_object, self.secrets(), named("a"))),
            ("BadRequest", self.fails("INVALID_ARGUMENT", CLIENT.create_object, self.secrets(), named("b", x=1), options={"strict": True})),
            ("BadRequest", self.fails("INVALID_ARGUMENT", CLIENT.delete_object, self.secrets())),
        ]:
            self.assertEqual((trailers["trireme-reason"], trailers["trireme-applied"]), (reason, "no"))

    def test_a_service_account_discovers_kinds_and_has_its_own_rights(self):
        CLIENT.create_object(ref("v1", "serviceaccounts", self.id), named("robot"))
        token = CLIENT.create_object(ref("v1", "serviceaccounts", self.id, "robot", "token"), {})["status"]["token"]
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "ca.crt").write_bytes(CONFIG.ca)
        (directory / "token").write_text(token)
        robot = self.enterContext(Client(Config.from_service_account(directory, CONFIG.masters[0])))
        found = {(each.api_version, each.resource): (each.kind, each.namespaced) for each in robot.discover()}
        self.assertEqual([found["v1", "nodes"], found["apps/v1", "deployments"]], [("Node", False), ("Deployment", True)])
        self.fails("PERMISSION_DENIED", robot.create_object, self.secrets(), named("a"))
        (directory / "token").write_text("rotated")
        self.fails("UNAUTHENTICATED", robot.discover)
        self.assertRaises(ConfigError, Config.from_kubeconfig, directory / "token")


if __name__ == "__main__":
    unittest.main()
