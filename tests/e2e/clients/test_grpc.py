"""What the protos of trireme.v1 promise, through the installed Python client. KUBECONFIG and TRIREME_MASTERS name three masters."""

import dataclasses
import hashlib
import http.client
import json
import os
import pickle
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
import trireme
from trireme import Client, Config, ConfigError, ref
from trireme.v1 import cluster_pb2 as cluster
from trireme.v1 import maintenance_pb2 as maintenance
from trireme.v1 import objects_pb2 as objects
from trireme.v1 import maintenance_pb2_grpc, objects_pb2_grpc, store_pb2_grpc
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

    def eventually(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + SECONDS
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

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

    def test_entries_and_events_describe_each_life_of_a_key(self) -> None:
        begun = CLIENT.put(self.key + b"other", "")
        watch = STORE.Watch(store.WatchRequest(keys={"start": self.key}, with_previous=True), SECONDS)
        self.assertGreaterEqual(next(watch).progress, begun)
        entries = []
        revisions = []
        for value, master in zip("abc", MASTERS, strict=True):
            if value == "c":
                deleted = CLIENT.txn(then=[{"delete": {"keys": self.prefix}}])
            revisions.append(CLIENT.put(self.key, value))
            entries.append(master.get(self.key))
        a, b, c = revisions
        self.assertEqual([(each.create_revision, each.mod_revision, each.version) for each in entries], [(a, a, 1), (a, b, 2), (c, c, 1)])
        stream = (event for message in watch for event in message.events)
        events = [next(stream) for _ in range(4)]
        self.assertEqual([event.entry.mod_revision for event in events], [a, b, deleted.revision, c])
        self.assertEqual([event.previous if event.HasField("previous") else None for event in events], [None, *entries[:2], None])
        self.fails("INVALID_ARGUMENT", next, STORE.Watch(store.WatchRequest(keys={"start": b"a", "before": b"z"}), SECONDS))

    def test_objects_are_json_with_their_version(self) -> None:
        created = CLIENT.create_object(ref("v1", "configmaps", self.id), named("a"))
        key = f"/registry/core/configmaps/{self.id}/a"
        entry = CLIENT.get(key)
        self.assertEqual((json.loads(entry.value), str(entry.mod_revision)), (created, created["metadata"]["resourceVersion"]))
        CLIENT.delete_object(ref("v1", "configmaps", self.id, "a"))
        last = next(CLIENT.watch(key, entry.mod_revision)).entry
        self.assertEqual(json.loads(last.value)["metadata"], created["metadata"] | {"resourceVersion": str(last.mod_revision)})

    def test_compares_cover_every_key_and_choose_a_branch(self) -> None:
        def holds(**compare: object) -> bool:
            return CLIENT.txn(compares=[{"keys": self.prefix, "lease": 0}, {"keys": self.prefix, **compare}]).succeeded

        self.assertTrue(all(holds(**{field: 0}) for field in ("version", "create_revision", "mod_revision", "lease")))
        self.assertFalse(holds(value=b"") or holds(value=b"x", relation="NOT_EQUAL"))
        CLIENT.txn(then=[{"put": {"key": self.key + value, "value": value}} for value in (b"b", b"c")])
        for value, relations in {b"a": ["NOT_EQUAL", "GREATER"], b"b": [], b"d": ["NOT_EQUAL", "LESS"]}.items():
            self.assertEqual([name for name in store.Compare.Relation.keys() if holds(value=value, relation=name)], relations)
        self.fails("INVALID_ARGUMENT", holds, version=1, relation=9)
        ends = [{"before": self.key + b"c"}, {"prefix": True}, {"to_last": True}]
        nested = {"then": [{"range": {"keys": {"start": self.key, **end}, "limit": 1}} for end in ends]}
        CLIENT.put("last", "")
        [result] = CLIENT.txn(compares=[{"keys": self.prefix, "version": 2}], otherwise=[{"txn": nested}]).results
        self.assertEqual([(len(each.range.entries), min(each.range.count, 3)) for each in result.txn.results], [(1, 1), (1, 2), (1, 3)])

    def test_the_ranges_of_a_transaction_with_an_id_fit_a_message(self) -> None:
        self.addCleanup(CLIENT.txn, then=[{"delete": {"keys": self.prefix}}])
        CLIENT.txn(then=[{"put": {"key": self.key + bytes([n]), "value": bytes(800_000)}} for n in range(3)])
        read = {"range": {"keys": self.prefix}}
        request = store.TxnRequest(then=[read, {"txn": {"then": [read]}}])
        for _ in range(2):
            first, nested = STORE.Txn(request, SECONDS, [("idempotency-key", self.id)]).results
            self.assertEqual([(len(each.range.entries), each.range.count) for each in (first, *nested.txn.results)], [(3, 3), (2, 3)])
        self.fails("RESOURCE_EXHAUSTED", STORE.Txn, request, SECONDS)
        limited = CLIENT.txn(then=[{"range": {"keys": self.prefix, "limit": 3}}] * 2)
        self.assertEqual([len(each.range.entries) for each in limited.results], [3, 3])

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
        self.fails("INVALID_ARGUMENT", CLIENT.grant_lease, 9_000_000_001)
        self.fails("NOT_FOUND", CLIENT.revoke_lease, lease)
        self.assertEqual([CLIENT.grant_lease(seconds).ttl_seconds for seconds in (1, 9_000_000_000)], [2, 9_000_000_000])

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

    def test_lists_and_watches_select_and_a_watch_begins_where_it_says(self) -> None:
        def create(name: str, label: str) -> Any:
            return CLIENT.create_object(self.secrets(), {"metadata": {"name": name, "labels": {"test": label}}})

        selection = {"target": ref("v1", "secrets"), "label_selector": f"test={self.id}", "field_selector": "metadata.name!=b"}
        before = create("a", self.id)
        watch = OBJECTS.Watch(objects.WatchObjectsRequest(**selection), SECONDS)
        watch.initial_metadata()
        *_, after = create("b", self.id), create("c", "other"), create("d", self.id)
        self.assertEqual(next(json.loads(event.object.json) for event in watch if event.type != event.BOOKMARK), after)
        self.assertEqual(CLIENT.list_objects(**selection)[0], [before, after])
        self.assertEqual([CLIENT.get_object(self.secrets("d"), resource_version=version) for version in "02"], [after, after])
        self.compact()
        self.fails("OUT_OF_RANGE", next, CLIENT.watch_objects(self.secrets(), before["metadata"]["resourceVersion"]))

    def test_writes_obey_their_options(self) -> None:
        def apply(value: str, manager: str, force: bool = False) -> Any:
            body = named("a", apiVersion="v1", kind="Secret", data={"a": value})
            return CLIENT.patch_object(self.secrets("a"), body, type="APPLY", options={"field_manager": manager}, force=force)

        request = objects.WriteObjectRequest(target=self.secrets(), json=json.dumps(named("a", x=1)).encode(), options={"dry_run": True})
        self.assertEqual(OBJECTS.Create(request, SECONDS).warnings, ['unknown field "x"'])
        self.fails("NOT_FOUND", CLIENT.get_object, self.secrets("a"))
        self.fails("INVALID_ARGUMENT", apply, "YQ==", "")
        apply("YQ==", "jane")
        self.fails("ABORTED", apply, "Yg==", "joe")
        self.assertEqual(apply("Yg==", "joe", force=True)["data"], {"a": "Yg=="})
        for finalizer in ("a/a", "b/b"):
            metadata = CLIENT.patch_object(self.secrets("a"), {"metadata": {"finalizers": [finalizer]}}, type="STRATEGIC_MERGE")["metadata"]
        self.assertCountEqual(metadata["finalizers"], ["a/a", "b/b"])
        self.assertCountEqual([each["manager"] for each in metadata["managedFields"]], ["joe", "grpc-python"])
        self.fails("ABORTED", CLIENT.delete_object, self.secrets("a"), resource_version="1")
        deleted = CLIENT.delete_object(self.secrets("a"), dry_run=True, propagation_policy="Orphan")
        self.assertIn("orphan", deleted["metadata"]["finalizers"])
        self.assertEqual(CLIENT.get_object(self.secrets("a"))["metadata"], metadata)

    def test_deletes_take_a_grace_period(self) -> None:
        next(kind for kind, _ in CLIENT.watch_objects(ref("v1", "serviceaccounts", self.id)) if kind == "ADDED")
        CLIENT.create_object(ref("v1", "nodes"), named(self.id))
        CLIENT.create_object(ref("v1", "pods", self.id), named("p", spec=POD_SPEC | {"nodeName": self.id}))
        pod = ref("v1", "pods", self.id, "p")
        self.assertEqual(CLIENT.delete_object(pod, grace_period_seconds=900)["metadata"]["deletionGracePeriodSeconds"], 900)
        self.assertEqual(CLIENT.delete_collection(ref("v1", "pods", self.id), grace_period_seconds=800), 1)
        self.assertEqual(CLIENT.get_object(pod)["metadata"]["deletionGracePeriodSeconds"], 800)

    def test_custom_kinds_are_discovered_and_served(self) -> None:
        version = {"served": True, "schema": {"openAPIV3Schema": {"type": "object"}}, "subresources": {"status": {}}}
        versions = [version | {"name": "v1", "storage": True}, version | {"name": "v2", "storage": False}]
        spec = {"group": "a.test", "scope": "Cluster", "names": {"plural": "ships", "kind": "Ship"}, "versions": versions}
        CLIENT.create_object(ref("apiextensions.k8s.io/v1", "customresourcedefinitions"), named("ships.a.test", spec=spec))
        self.eventually(lambda: any(each.kind == "Ship" for each in CLIENT.discover()))
        found = [(each.api_version, each.subresources, "watch" in each.verbs) for each in CLIENT.discover() if each.kind == "Ship"]
        self.assertEqual(found, [("a.test/v2", ["status"], True), ("a.test/v1", ["status"], True)])
        ship = CLIENT.create_object(ref("a.test/v1", "ships"), named("a", apiVersion="a.test/v1", kind="Ship"))
        self.assertEqual(CLIENT.list_objects(ref("a.test/v1", "ships"))[0], [ship])

    def test_the_past_is_read_and_purged(self) -> None:
        selector = objects.HistorySelector(resource="secrets", namespace=self.id, name="a")

        def history(**fields: object) -> list[objects.ObjectChange]:
            return list(OBJECTS.History(objects.HistoryRequest(selector=selector, **fields), SECONDS).items)

        first = CLIENT.create_object(self.secrets(), named("a"))
        second = CLIENT.patch_object(self.secrets("a"), {"data": {"a": "YQ=="}})
        CLIENT.delete_object(self.secrets("a"))
        whole = history(objects=True)
        changes = [(each.operation, json.loads(each.previous or "null"), json.loads(each.object or "null")) for each in whole]
        self.assertEqual(changes, [("create", None, first), ("update", first, second), ("delete", second, None)])
        created, updated, _ = history()
        self.assertEqual((updated.target, updated.uid, updated.object), (selector, first["metadata"]["uid"], b""))
        self.assertAlmostEqual(datetime.fromisoformat(updated.time).timestamp(), time.time(), delta=SECONDS)
        self.assertEqual(history(since=updated.revision, until=updated.revision, user=updated.user), [updated])
        self.assertEqual((history(limit=1), history(user="nobody")), ([created], []))
        self.assertEqual(CLIENT.get_object(self.secrets("a"), at=created.revision), first)
        self.assertEqual(CLIENT.list_objects(self.secrets(), at=updated.revision)[0], [second])
        self.fails("OUT_OF_RANGE", CLIENT.get_object, self.secrets("a"), at="2001-01-01T00:00:00Z")
        self.fails("INVALID_ARGUMENT", OBJECTS.History, objects.HistoryRequest(selector={"name": "a"}), SECONDS)
        self.assertEqual((OBJECTS.PurgeHistory(selector, SECONDS).purged, history()), (3, []))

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
        for encoding in ("utf-8-sig", "utf-16"):
            (directory / "token").write_text(f"{token}\r\n", encoding)
            self.assertEqual(len(list(robot.discover())), len(found))
        (directory / "token").write_text("rotated")
        self.fails("UNAUTHENTICATED", robot.discover)
        self.assertRaises(ConfigError, Config.from_kubeconfig, directory / "token")


class Library(Case):
    """A sample of tests/clients/scenarios.py."""

    def test_a_program_that_exits_cancels_no_stream(self) -> None:
        # Python has stopped gRPC's threads by then. If one holds its lock, a cancellation hangs.
        program = """if True:
            import os, sys, grpc._channel, trireme
            # Other globals than the program's, which must be collected.
            names = {"os": os, "sys": sys, "cancel": grpc._channel._Rendezvous.cancel}
            grpc._channel._Rendezvous.cancel = eval("lambda stream: os._exit(1) if sys.is_finalizing() else cancel(stream)", names)
            events = trireme.Client().watch_objects(trireme.ref("v1", "configmaps", "default"))
            next(events)
        """
        subprocess.run([sys.executable, "-c", program], check=True, timeout=60)

    def test_a_lock_passes_on_and_fences_its_last_holder(self) -> None:
        first, second = (self.enterContext(trireme.Session(CLIENT, 600)) for _ in range(2))
        old = first.lock(self.id)
        self.assertRaises((trireme.TimedOut, trireme.NotSent), second.lock, self.id, timeout=0.2)
        first.close()
        with second.campaign(self.id, "second", timeout=SECONDS) as new:
            self.assertLess(old.token, new.token)
            self.assertEqual([CLIENT.txn(compares=[lock.guard()]).succeeded for lock in (old, new)], [False, True])
            self.assertEqual(CLIENT.leader(self.id).value, b"second")
        self.assertRaises(trireme.SessionEnded, first.lock, self.id)

    def behind_relay(self):
        """A client, and a function that drops the master's answers on its open connections."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        host, port = CONFIG.masters[0].split(":")
        accepted, silent = [], set()

        def relay(source, target):
            with suppress(OSError), source:
                while data := source.recv(1 << 16):
                    if target not in silent:
                        target.sendall(data)
                target.shutdown(socket.SHUT_WR)

        def accept():
            with suppress(OSError):
                while True:
                    accepted.append(listener.accept()[0])
                    sides = [accepted[-1], socket.create_connection((host, int(port)))]
                    for direction in (sides, sides[::-1]):
                        threading.Thread(target=relay, args=direction, daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        client = self.enterContext(Client(dataclasses.replace(CONFIG, masters=[f"127.0.0.1:{listener.getsockname()[1]}"])))
        return client, lambda: silent.update(accepted)

    def test_calls_and_watches_leave_a_silent_master(self):
        client, silence = self.behind_relay()
        events = self.enterContext(client.watch(self.key))
        self.assertEqual(client.put(self.key, ""), next(events).entry.mod_revision)
        silence()
        with self.assertLogs("trireme", "DEBUG") as log:
            second = client.put(self.key, "")
        self.assertIn("leaving the master", "".join(log.output))
        third = client.put(self.key, "")
        entries = [next(events).entry for _ in range(2)]
        self.assertEqual([(entry.mod_revision, entry.version) for entry in entries], [(second, 2), (third, 3)])

    def test_a_master_repeats_its_sign_of_life(self):
        signs = CHANNEL.unary_stream("/grpc.health.v1.Health/Watch")(b"\x0a\x11trireme.v1.Leader", SECONDS)
        serving = (sign for sign in signs if sign == b"\x08\x01")
        self.assertEqual(len([next(serving) for _ in range(3)]), 3)
        signs.cancel()

    def test_only_writes_that_the_log_decides_may_be_repeated(self):
        def repeat(target, body):
            request = objects.WriteObjectRequest(target=target, json=json.dumps(body).encode())
            return OBJECTS.Create(request, SECONDS, [("idempotency-key", uuid.uuid4().hex), ("trireme-repetition", "1")])

        services = ref("apiregistration.k8s.io/v1", "apiservices", name="v1.remote.test")
        spec = {"group": "remote.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1, "insecureSkipTLSVerify": True}
        CLIENT.create_object(services, named(services.name, spec=spec | {"service": {"namespace": self.id, "name": "none"}}))
        self.addCleanup(CLIENT.delete_object, services)
        CLIENT.get_object(services)
        repeat(self.secrets(), named("a"))
        for target in (ref("v1", "services", self.id), ref("v1", "pods", self.id, "a", "eviction"), ref("remote.test/v1", "things")):
            self.assertEqual(self.fails("UNIMPLEMENTED", repeat, target, named("a"))["trireme-applied"], "no")

    def test_a_session_names_why_it_ended(self):
        session = self.enterContext(trireme.Session(CLIENT, 600))
        self.assertIsNone(session.last_error())
        CLIENT.revoke_lease(session.lease)
        self.assertRaisesRegex(trireme.SessionEnded, "has ended: .*lease", session.lock, self.id)
        self.assertEqual(session.last_error().code().name, "NOT_FOUND")

    def test_a_tried_lock_is_lost_with_its_key(self) -> None:
        session = self.enterContext(trireme.Session(CLIENT, 600))
        lock = session.try_lock(self.id)
        self.assertEqual((session.try_lock(self.id), lock.wait(0)), (None, False))
        CLIENT.delete(lock.key)
        self.assertEqual((lock.wait(SECONDS), session.is_alive()), (True, True))

    def test_a_forked_child_frees_nothing(self) -> None:
        with Client(CONFIG) as client, trireme.Session(client, 600) as session, session.lock(self.id) as lock:
            with mock.patch("os.getpid", return_value=0), client, session, lock:
                pass
            self.assertTrue(client.txn(compares=[lock.guard()]).succeeded)

    def test_loopback_takes_no_proxy(self) -> None:
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        proxy = f"http://127.0.0.1:{silent.getsockname()[1]}"
        with mock.patch.dict(os.environ, https_proxy=proxy, no_proxy=""), Client(CONFIG) as client:
            self.assertIsNone(client.get(self.key))

    def test_a_write_that_was_never_sent_says_so(self) -> None:
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        with Client(dataclasses.replace(CONFIG, masters=[f"127.0.0.1:{silent.getsockname()[1]}"])) as client:
            self.assertRaises(trireme.NotSent, client.put, self.key, "", timeout=0.1)
            with self.assertRaises(trireme.OutcomeUnknown) as resend:
                client.put(self.key, "", request_id=self.id, timeout=0.1)
            self.assertEqual(pickle.loads(pickle.dumps(resend.exception)).request_id, self.id)
        self.assertRaises(trireme.Cancelled, client.put, self.key, "")
        for wrong in ({"ca": CONFIG.certificate}, {"server_name": "other.invalid"}):
            with Client(dataclasses.replace(CONFIG, **wrong)) as client:
                self.assertRaises(trireme.UntrustedServer, client.put, self.key, "")

    def test_a_watch_ends_when_it_or_its_client_is_closed(self) -> None:
        with ThreadPoolExecutor() as pool, Client(CONFIG) as client:
            watches = [client.watch(self.key) for _ in range(2)]
            readers = [pool.submit(list, watch) for watch in watches]
            for closed, reader in zip((watches[0], client), readers, strict=True):
                CLIENT.put("/elsewhere", "")
                closed.close()
                self.assertEqual(reader.result(SECONDS), [])


def crc32c(data: bytes) -> int:
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ 0x82F63B78 * (value & 1)
    return value ^ 0xFFFFFFFF


class Maintenance(Case):
    def backup(self, **fields: object) -> bytes:
        *chunks, last = maintenance_pb2_grpc.MaintenanceStub(CHANNEL).Backup(maintenance.BackupRequest(**fields), SECONDS)
        file = b""
        for chunk in chunks:
            self.assertEqual((chunk.offset, chunk.HasField("total")), (len(file), False))
            file += chunk.data
        self.assertEqual((last.total, last.data), (len(file), b""))
        # Python is too slow for all of them.
        shortest = min(chunks, key=lambda chunk: len(chunk.data))
        self.assertEqual(shortest.checksum, crc32c(shortest.data))
        return file

    def test_backups_come_in_checked_chunks_that_fit_a_message(self) -> None:
        self.addCleanup(CLIENT.delete, self.key)
        CLIENT.put(self.key, os.urandom(4 << 20))
        secret = CLIENT.create_object(self.secrets(), named("a", stringData={"a": self.id}))["data"]["a"].encode()
        etcd = self.backup(format="ETCD")
        self.assertEqual((secret in etcd, etcd[-32:]), (True, hashlib.sha256(etcd[:-32]).digest()))
        self.assertFalse(secret in self.backup(history=True, passphrase=b"a long passphrase"))
        for fields in ({"format": "ETCD", "history": True}, {"format": "ETCD", "passphrase": b"x"}, {"format": 9}):
            self.fails("INVALID_ARGUMENT", self.backup, **fields)

    def test_hashes_are_equal_at_equal_indexes(self) -> None:
        hashes = []

        def read_at_one_index() -> bool:
            hashes[:] = [master.call("Maintenance/Hash", maintenance.HashRequest()) for master in MASTERS]
            return len({each.applied_index for each in hashes}) == 1

        self.eventually(read_at_one_index)
        first = hashes[0].hash
        self.assertEqual([(each.member, each.hash, len(first)) for each in hashes], [(member, first, 16) for member in (1, 2, 3)])
        CLIENT.put(self.key, "")
        self.assertNotEqual(CLIENT.call("Maintenance/Hash", maintenance.HashRequest()).hash, first)


class Voters(Case):
    """The service Cluster. Classes run in the order of their names, so no other test meets these elections."""

    # Granted before the first test of this file.
    old_lease = CLIENT.grant_lease(3600)

    def status(self) -> cluster.ClusterStatusResponse:
        return CLIENT.call("Cluster/Status", cluster.ClusterStatusRequest())

    def change(self, method: str, member: str) -> None:
        def is_accepted() -> bool:
            try:
                CLIENT.call(f"Cluster/{method}", cluster.MemberRequest(member=member))
                return True
            except grpc.RpcError as error:
                # The leader refuses changes while a member is slow to answer.
                if error.code().name != "FAILED_PRECONDITION":
                    raise
                return False

        self.eventually(is_accepted)

    def test_leadership_moves_by_name_or_id_and_leases_keep_their_time(self) -> None:
        def keeps_its_time() -> bool:
            begun = time.monotonic()
            before = self.status()
            successor = before.leader % 3 + 1
            for member in (f"m{successor}", str(successor)):
                self.change("TransferLeadership", member)
            self.assertGreater(self.status().term, before.term)
            lease = CLIENT.call("Store/GetLease", store.LeaseRef(id=self.old_lease.id))
            return lease.remaining_ms / 1000 < lease.ttl_seconds - (time.monotonic() - begun)

        # A leader whose peers are too slow to tell it the deadlines gives the full time.
        self.eventually(keeps_its_time)

    def test_standby_serves_and_is_promoted_again(self) -> None:
        before = self.status()
        self.assertEqual([each.api_address for each in before.members], CONFIG.masters)
        self.assertEqual(before.members[before.leader - 1].silent_ms, 0)
        self.change("Demote", str(before.leader))
        self.eventually(lambda: not self.status().members[before.leader - 1].voter)
        self.assertEqual(self.status().members[before.leader - 1].kind, cluster.ClusterMember.STANDBY)
        self.assertIsNotNone(MASTERS[before.leader - 1].put(self.key, ""))
        self.change("Promote", str(before.leader))
        self.eventually(lambda: all(each.voter and each.timing.election_timeout_us for each in self.status().members))
        self.fails("NOT_FOUND", self.change, "Remove", "nobody")

    def test_a_token_admits_one_member_whose_certificate_can_be_revoked(self) -> None:
        stranger = self.enterContext(Client(Config(CONFIG.masters[:1], CONFIG.ca)))
        self.assertEqual(stranger.call("Cluster/Authority", cluster.AuthorityRequest()).ca_pem.encode(), CONFIG.ca)
        self.fails("UNAUTHENTICATED", stranger.call, "Cluster/CreateToken", cluster.CreateTokenRequest())
        token = CLIENT.call("Cluster/CreateToken", cluster.CreateTokenRequest(replica=True, name="r"))
        self.assertAlmostEqual(token.expires_s, time.time() + 600, delta=SECONDS)
        self.assertCountEqual(token.masters, CONFIG.masters)
        key = Path(self.enterContext(tempfile.TemporaryDirectory()), "key")
        new = ["openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=r", "-keyout", key]
        csr = subprocess.run(new, capture_output=True, text=True, check=True).stdout
        unanswered = self.enterContext(socket.socket())
        unanswered.bind(("127.0.0.1", 0))
        addresses = dict.fromkeys(["peer_address", "api_address"], f"127.0.0.1:{unanswered.getsockname()[1]}")

        def join(**fields: object) -> cluster.JoinResponse:
            return stranger.call("Cluster/Join", cluster.JoinRequest(token=token.token, **addresses, **fields))

        self.fails("PERMISSION_DENIED", join, name="r")
        self.fails("PERMISSION_DENIED", join, name="other", replica=True)
        joined = join(name="r", replica=True, api_csr_pem=csr, peer_csr_pem=csr)
        self.assertEqual((joined.cluster_id, bool(joined.secrets_key), joined.ca_key_pem), (self.status().cluster_id, True, ""))
        self.fails("PERMISSION_DENIED", join, name="r", replica=True)
        member = self.status().members[-1]
        self.assertEqual((member.id, member.kind, member.voter, member.HasField("timing")), (joined.id, member.REPLICA, False, False))

        def is_admitted(master: str) -> bool:
            with Client(Config([master], CONFIG.ca, joined.peer_cert_pem.encode(), key.read_bytes())) as replica:
                try:
                    return bool(replica.discover())
                except grpc.RpcError as error:
                    self.assertEqual(error.code().name, "UNAUTHENTICATED")
                    return False

        self.assertTrue(is_admitted(CONFIG.masters[0]))
        CLIENT.call("Cluster/Revoke", cluster.RevokeRequest(users=["r"], serials=["12:34"]))
        self.eventually(lambda: not any(map(is_admitted, CONFIG.masters)))
        listed = CLIENT.call("Cluster/ListRevocations", cluster.ListRevocationsRequest()).revocations
        self.assertCountEqual([(each.kind, each.name) for each in listed], [("user", "r"), ("serial", "1234")])
        self.change("Remove", "r")
        self.eventually(lambda: len(self.status().members) == len(MASTERS))


if __name__ == "__main__":
    unittest.main()
