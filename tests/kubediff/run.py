"""The state of one comparison: both servers, the objects to send, and the results."""

import collections
import re
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from .cases import objects
from .cases.flow import flow
from .compare import TEXT, Difference
from .explanations import explain, unused
from .mutator import Mutator
from .server import Answer, Server
from .values import Json, dig, edit, kind_of, prefix

T = TypeVar("T")
U = TypeVar("U")
THREADS = 6  # Enough to keep both servers busy on a small machine.


class Run:
    def __init__(self, reference: Server, candidate: Server, kinds: str, seed: int = 1, share: float = 1.0) -> None:
        self.servers = reference, candidate
        self.seed = seed
        self.share = share
        self.results: list[tuple[str, str, str | None]] = []
        self.differences: list[Json] = []
        self._lines: list[str] = []
        self.resources = self.both(Server.resources)
        self.definitions = self.both(Server.definitions)
        self.kinds = {(version, r["kind"]): r for (version, name), r in self.resources[0].items() if "/" not in name}
        self.bases = [self.named(b, f"base{i}-$RUN") for i, b in enumerate(objects.BASES) if kind_of(b) in self.kinds]
        self.mutator = Mutator(self.definitions[0], self.bases)
        self.work = [(base, self.mutator.mutations(base)) for base in self.bases if re.search(kinds, base["kind"])]
        self.sizes = collections.Counter(base["kind"] for base, changes in self.work for _ in changes)

    def both(self, action: Callable[[Server], T]) -> tuple[T, T]:
        return action(self.servers[0]), action(self.servers[1])

    def ask(self, method: str, path: str, body: Json | None = None) -> tuple[Answer, Answer]:
        return self.both(lambda server: server.ask(method, path, body))

    def each(self, action: Callable[[T], U], items: Iterable[T]) -> list[U]:
        with ThreadPoolExecutor(THREADS) as pool:
            return list(pool.map(action, items))

    def create_fixtures(self) -> None:
        for body in objects.FIXTURES:
            self.ask("POST", self.path(body), body)
        time.sleep(2)  # The caches of admission follow with a delay, and no request shows when they have all fixtures.

    def subresources(self, base: Json) -> list[tuple[str, str, Json]]:
        """The name, the method and the body of each subresource that is tried on this base."""
        parents = [base["metadata"]["name"], base["kind"] if self.is_first(base) else None]
        return [(name, method, flow(f"{{{text}}}")) for parent, name, method, text in objects.SUBRESOURCES if parent in parents]

    def is_first(self, base: Json) -> bool:
        return base is next((other for other in self.bases if kind_of(other) == kind_of(base)), None)

    def note(self, part: str, kind: str, question: str, difference: Difference | None, **more: Any) -> None:
        self.results.append((part, kind, difference.category if difference else None))
        if difference:
            line = f"{part} | {kind} | {question} | {difference.category} | {difference.reference} -> {difference.candidate}"
            reason = "wording" if difference.category == TEXT else explain(line)
            if difference.category != TEXT:
                self._lines.append(line)
            self.differences.append({"part": part, "kind": kind, "question": question, **difference._asdict(), "reason": reason, **more})

    def named(self, body: Json, name: str) -> Any:
        return body if dig(body, "metadata", "name") or body["kind"].endswith("Review") else edit(body, ("metadata", "name"), name)

    def path(self, body: Json, item: bool = False) -> str:
        resource = self.kinds[kind_of(body)]
        space = f"/namespaces/{dig(body, 'metadata', 'namespace') or '$NS'}" if resource["namespaced"] else ""
        return f"{prefix(body['apiVersion'])}{space}/{resource['name']}" + (f"/{body['metadata']['name']}" if item else "")

    def summary(self, *, is_whole: bool) -> bool:
        """Prints the counts, and returns whether the run passes. A whole one has all parts and kinds."""
        print("reference {}, candidate {}, seed {}".format(*self.both(lambda server: server.get("/version").get("gitVersion")), self.seed))
        for column, title in enumerate(("part", "kind", "category")):
            rows: dict[str | None, collections.Counter[str | None]] = collections.defaultdict(collections.Counter)
            for result in self.results:
                rows[result[column]][result[2] if result[2] in (None, TEXT) else "differ"] += 1
            print(f"\n{title:66}  asked differ   text")
            for name, n in sorted(rows.items(), key=lambda row: -row[1]["differ"]):
                if name and (n["differ"] or n[TEXT] or column == 0):
                    print(f"{name:66} {sum(n.values()):6} {n['differ']:6} {n[TEXT]:6}")
        print(f"\n{len(self.results) - len(self.differences):6} the same")
        reasons = collections.Counter(difference["reason"] for difference in self.differences)
        unexplained = reasons.pop(None, 0)
        for reason, count in sorted(reasons.items()):
            print(f"{count:6} {reason}")
        print(f"{unexplained:6} unexplained")

        outdated = unused(self._lines) if is_whole else []
        for pattern in outdated:
            print(f"this pattern of explanations.py matches nothing; delete it, or add its mutation to _ALWAYS_SENT: {pattern}")
        return unexplained == 0 and not outdated
