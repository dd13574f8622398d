"""Sends the same requests to Trireme and to the kube-apiserver on PATH, and compares the responses and watch events."""

import argparse
import json
import sys
from pathlib import Path

from .catalogues import defaults, discovery, openapi
from .clusters import TARGET, Stock, Trireme, isolated
from .custom_resources import cel, schemas
from .mutations import creates, updates
from .run import Run
from .server import Server
from .watches import watches

PARTS = {part.__name__: part for part in (discovery, defaults, openapi, creates, updates, watches, cel, schemas)}


def main() -> int:
    parser = argparse.ArgumentParser(prog="kubediff", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="chooses the mutations")
    parser.add_argument("--share", type=float, default=0.05, help="rough share of the mutations to send; 5 sends all")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--kinds", default="", help="regular expression for the kinds to create, update and watch")
    parser.add_argument("--out", type=Path, default=TARGET / "kubediff", help="directory for differences.jsonl and the servers' logs")
    options = parser.parse_args()
    with isolated(options.out) as work:
        stock = Stock(work)
        trireme = Trireme(work, 1, "--controllers=", "--scheduler=false", "--cloud-provider=external")
        if stock.is_older:
            print(f"kube-apiserver {stock.version} is older than the API that Trireme follows: expect differences", file=sys.stderr)
        run = Run(Server(stock.kubeconfig), Server(trireme.kubeconfig), options.kinds, options.seed, options.share)
        run.create_fixtures()
        for part in options.parts:
            PARTS[part](run)
            (options.out / "differences.jsonl").write_text("".join(f"{json.dumps(one)}\n" for one in run.differences))
            print(f"{part}: {len(run.results)} compared so far; output in {options.out}", file=sys.stderr)
        is_whole = set(options.parts) == set(PARTS) and not options.kinds and not stock.is_older
        return 0 if run.summary(is_whole=is_whole) else 1


if __name__ == "__main__":
    sys.exit(main())
