"""What a node does about volumes without the scheduler, and over minutes. Too slow for `./x test --all`."""

import hashlib
import json

import test_node
from node_api import container, holds
from test_node import STORAGE, in_phase

# gRPC's code.
RESOURCE_EXHAUSTED = 8
NODE_IDS = "csi.volume.kubernetes.io/nodeid"


def setUpModule():
    global nodes
    test_node.setUpModule()
    nodes = test_node.nodes


def waits_with(text):
    return lambda found: text in str(found["status"])


class Volumes(test_node.Case):
    def test_a_volume_for_one_pod_has_one_pod_at_a_time_and_adds_its_group(self):
        self.csi_driver("alone", test_node.Csi.STAGE)
        self.csi_settings()
        mounts, volumes = self.csi_volume("alone")
        changes = {"metadata": {"annotations": {"pv.beta.kubernetes.io/gid": "777"}}, "spec": {"accessModes": ["ReadWriteOncePod"]}}
        nodes.until("persistentvolumeclaims/alone", in_phase("Bound"))
        nodes.call("PATCH", "/api/v1/persistentvolumes/pv-alone", changes)
        self.start("first", container(**mounts), **volumes)
        self.assertIn("777", self.exec("first", "id -G").split())
        self.start("second", container(**mounts), until=waits_with("already in use by another pod"), **volumes)
        nodes.call("DELETE", "pods/first")
        found = nodes.until("pods/second", holds)
        nodes.call("DELETE", "pods/second")
        self.wait_until_gone(found)

    def test_a_full_node_lowers_its_limit_and_gives_the_pod_up(self):
        def has_limit(count):
            return lambda found: found["spec"]["drivers"][0]["allocatable"]["count"] == count

        self.csi_settings(attachRequired=True, nodeAllocatableUpdatePeriodSeconds=10)
        nodes.shell("n1", "mkdir -p /run/csi; echo 5 >/run/csi/limit")
        self.csi_driver("full")
        nodes.until(f"{STORAGE}/csinodes/n1", has_limit(5))
        nodes.until("/api/v1/nodes/n1", lambda found: json.loads(found["metadata"]["annotations"][NODE_IDS]) == {"csi.test": "full"})
        nodes.shell("n1", "echo 4 >/run/csi/limit")
        nodes.until(f"{STORAGE}/csinodes/n1", has_limit(4))

        mounts, volumes = self.csi_volume("full")
        self.start("full", container(**mounts), until=waits_with("not attached"), **volumes)
        attachment = f"{STORAGE}/volumeattachments/csi-{hashlib.sha256(b'fullcsi.testn1').hexdigest()}"
        nodes.until(attachment, bool)
        nodes.call("PATCH", f"{attachment}/status", {"status": {"attachError": {"errorCode": RESOURCE_EXHAUSTED, "message": "no slot"}}})
        found = nodes.until("pods/full", in_phase("Failed"), seconds=240)
        self.assertEqual(found["status"]["reason"], "VolumeAttachmentLimitExceeded")
