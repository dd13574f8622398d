#!/usr/bin/env python3
"""Two real nodes and their masters, in namespaces of this machine. Needs root."""

import argparse
import os
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "suite"))

import application
import bench
import comparison
import conformance
import footprint
import images
import migration
import recorder
import results
import runtimes
import unittests
from cluster import BINARY, TREE, Cluster


def arguments():
    parser = argparse.ArgumentParser(prog="./x machines", description=__doc__)
    parser.add_argument("--dir", default=TREE / "target/machines", help="holds all state; logs are in processes/")
    verbs = parser.add_subparsers(dest="verb", required=True)
    up = verbs.add_parser("up", help="start the machines lan, n1 and n2")
    up.add_argument("--bin", type=os.path.abspath, default=BINARY)
    up.add_argument("--masters", type=int, default=1)
    up.add_argument("--server-flag", action="append", default=[], metavar="=--FLAG")
    up.add_argument("--agent-flag", action="append", default=[], metavar="=--FLAG")
    up.add_argument("--agent", choices=["agent", "network"], default="agent", help="network: for a kubelet of yours")
    verbs.add_parser("down", help="end everything, and remove the folder")
    inside = verbs.add_parser("in", help="run a command on a machine, with KUBECONFIG set")
    inside.add_argument("machine")
    inside.add_argument("command", nargs=argparse.REMAINDER)
    for verb in ("kill", "start"):
        verbs.add_parser(verb, help=f"{verb} a master (m1) or an agent (n1)").add_argument("process")
    verbs.add_parser("images", help="build images").add_argument("names", nargs="+", choices=images.IMAGES)
    test = verbs.add_parser("test", help="run tests, on clusters of their own; SHOW_LOGS=1 prints the logs")
    test.add_argument("names", nargs="*", help="parts of the names of files, classes or tests")
    # Tests mostly wait: for a probe's period, a back-off, a packet that is dropped.
    test.add_argument("--jobs", type=int, default=3, help="how many classes of tests run at a time")
    lifecycle = verbs.add_parser("lifecycle", help="run the long tests: upgrade, CA rotation, package, faults, volumes")
    lifecycle.add_argument("names", nargs="*", help="parts of the names of files, classes or tests")
    record = verbs.add_parser("record", help="record what the binary in TRIREME_BIN stores, as the fixtures of a release")
    record.add_argument("version", help="names their directory in tests/machines/fixtures")
    year = verbs.add_parser("application", help="take a web application with a database through a year's events, under traffic")
    year.add_argument("--seed", type=int, default=0, help="decides the order of the events, and their machines")
    year.add_argument("events", nargs="*", help=f"only these, in this order; of {', '.join(application.EVENTS)}")
    vm = verbs.add_parser("vm", help="run the start pages' commands, and what needs a whole kernel, on Debian machines under QEMU")
    vm.add_argument("name", nargs="?", default="", help="one_machine, three_machines, one_node, two_nodes or cgroups")
    cost = verbs.add_parser("footprint", help="measure an installation: the time until a pod answers, idle memory and CPU")
    cost.add_argument("--idle-seconds", type=int, default=60)
    measure = verbs.add_parser("bench", help="measure the service proxy")
    measure.add_argument("--services", type=int, nargs="+", default=[10, 10_000])
    measure.add_argument("--changes", type=int, default=300)
    suite = verbs.add_parser("conformance", help="run Kubernetes' own tests, on a cluster of their own")
    variant = suite.add_mutually_exclusive_group()
    variant.add_argument("--kubelet", type=os.path.abspath, help="runs in place of the agents")
    variant.add_argument("--faults", type=int, metavar="SECONDS", help="kill the leader so often, and agent or containerd")
    suite.add_argument("options", nargs=argparse.REMAINDER, help="the list, then options of ./x conformance")
    compare = verbs.add_parser("compare", help="run the same pods on the agent and on a stock kubelet, and print what differs")
    compare.add_argument("--kubelet", type=os.path.abspath, required=True)
    compare.add_argument("cases", nargs="*", help=f"of {', '.join(comparison.NAMES)}")
    migrate = verbs.add_parser("migrate", help="move a cluster of kubeadm to Trireme and back, under load")
    migrate.add_argument("--control-planes", type=int, choices=[1, 3], default=1, help="with 3, it moves in and stays")
    for command in (up, test, lifecycle, suite):
        command.add_argument("--runtime", choices=runtimes.NAMES, help="of the nodes; crio needs crio and pinns in PATH or TRIREME_PEERS")
    return parser.parse_args()


def main():
    args = arguments()
    if args.verb == "test" and subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True).returncode:
        results.skip("tests/machines", "nodes are namespaces, which only root can make")
        # Only the whole suite goes on without them.
        sys.exit(0 if results.VARIABLE in os.environ else 1)
    if os.geteuid():
        sys.exit("machines are namespaces, which only root can make")
    if getattr(args, "runtime", None):
        os.environ[runtimes.VARIABLE] = args.runtime
    cluster = Cluster(args.dir)
    match args.verb:
        case "up":
            for name in ("pause", "busybox", "nginx"):
                images.build(name)
            cluster.up(args.bin, args.masters, args.server_flag, args.agent_flag, args.agent)
        case "down":
            cluster.down()
        case "in":
            os.execvpe("nsenter", cluster.inside(args.machine, *args.command), cluster.variables)
        case "kill":
            cluster.kill(args.process)
        case "start":
            cluster.start(args.process)
        case "test":
            sys.exit(0 if unittests.run(TREE / "tests/machines", args.names, args.jobs) else 1)
        case "lifecycle":
            os.environ["PYTHONPATH"] = str(TREE / "tests/machines")
            sys.exit(0 if unittests.run(TREE / "tests/machines/lifecycle", args.names, jobs=1) else 1)
        case "record":
            recorder.main(args.version)
        case "application":
            application.main(args.seed, args.events)
        case "vm":
            os.environ.update(PYTHONPATH=str(TREE / "tests/machines"), TRIREME_TEST_VM="1")
            sys.exit(0 if unittests.run(TREE / "tests/machines/vm", [args.name], jobs=1) else 1)
        case "footprint":
            footprint.main(args.idle_seconds)
        case "bench":
            bench.main(sorted(args.services), args.changes)
        case "conformance":
            sys.exit(conformance.main(args.options, args.kubelet, args.faults))
        case "compare":
            sys.exit(comparison.main(args.kubelet, args.cases))
        case "migrate":
            migration.main(args.control_planes)
        case "images":
            for name in args.names:
                images.build(name)


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, OSError) as error:
        sys.exit(str(error))
