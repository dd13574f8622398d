"""A sample of the failovers of `./x chaos nodes`."""

import shutil
import unittest

import node_failover


class Failover(unittest.TestCase):
    @unittest.skipUnless(shutil.which("kubectl"), "kubectl is not installed")
    def test_an_ordinal_leaves_a_hung_node_and_never_runs_twice(self):
        node_failover.run(["node_cut_off_and_hung"], masters=1)
