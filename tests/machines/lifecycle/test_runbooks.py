"""The procedures for a lost master, a lost quorum and a full store: each step's commands as printed, with the output that it shows."""

import re

from cluster import TREE, wait_for
from database import DatabaseCase


def steps(page: str) -> list[tuple[str, str]]:
    """Each block of commands on a page, and the block of output after it."""
    text = (TREE / "docs/operate" / page).read_text().replace("192.0.2.", "172.31.0.")
    commands, outputs = (re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL) for language in ("sh systemd", "text"))
    return list(zip(commands, outputs, strict=True))


def shows(output: str, expected: str) -> bool:
    """Whether the output has these lines. Spacing, numbers and who leads may differ, and `…` is any text."""
    def normalize(text: str) -> str:
        return " ".join(re.sub(r"\b\d+", "0", text).replace("leader", "voter").split())

    parts = (re.escape(part.strip()) for part in normalize(expected).split("…"))
    return bool(re.search(".*".join(parts), normalize(output)))


class Runbooks(DatabaseCase):
    def type(self, machine: str, step: tuple[str, str], status: int = 0) -> str:
        commands, expected = step
        done = self.attempt(machine, f"cd; exec 2>&1\n{commands}")
        self.assertEqual(done.returncode, status, done.stdout)
        self.assertTrue(shows(done.stdout, expected), f"{commands}printed:\n{done.stdout}and not:\n{expected}")
        return done.stdout

    def type_until_shown(self, machine: str, step: tuple[str, str]) -> None:
        """For commands that change nothing."""
        commands, expected = step
        try:
            wait_for(commands, lambda: shows(self.attempt(machine, f"exec 2>&1\n{commands}").stdout, expected), pause=1)
        except TimeoutError:
            self.type(machine, step)

    def start_three_masters(self, *spares: str) -> None:
        self.power_on("m1", "m2", "m3", *spares)
        self.install_database()
        self.add_masters()

    def join(self, machine: str, name: str) -> None:
        _, add, (install, expected), _ = ((it.replace("m3", name), out.replace("m3", name)) for it, out in steps("lost-master.md"))
        self.on(machine, "ln -s /media/trireme/trireme /root")
        token = re.findall(r"--token=(\S+)", self.type("m1", add))[0]
        self.type(machine, (install.replace("TOKEN", f"{token} {self.machines.install_flags}"), expected))

    def test_a_lost_master(self) -> None:
        find, _, _, check = steps("lost-master.md")
        self.start_three_masters("new")
        self.machines.cut_power("m3")

        self.type_until_shown("m1", find)
        self.join("new", "m3")
        self.type_until_shown("m1", check)
        self.assertIn("m3", self.on("new", "trireme certs revocations"))
        self.check_rows()

    def test_a_lost_quorum(self) -> None:
        confirm, stop, choose, recover, check = steps("lost-quorum.md")
        self.start_three_masters("new2", "new3")
        container = self.on("m1", "pgrep redis-server")
        for name in ("m2", "m3"):
            self.machines.cut_power(name)

        self.type_until_shown("m1", confirm)
        self.type("m1", stop)
        self.type("m1", choose, status=1)
        self.type("m1", recover)
        self.type_until_shown("m1", check)
        self.join("new2", "m2")
        self.join("new3", "m3")

        self.wait_for_three_members("m1")
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()

    def test_a_full_store(self) -> None:
        confirm, find, blame, delete, check, prevent = steps("full-store.md")
        self.power_on("m1")
        self.install_database()
        self.on("m1", "trireme install --server-setting memory-budget=8Mi; kubectl create namespace ci; yes | head -c 500000 >/tmp/report")
        self.fails("m1", "for n in $(seq 30); do kubectl -n ci create configmap report-$n --from-file=/tmp/report; done", "memory budget")

        self.type("m1", confirm, status=1)
        self.type_until_shown("m1", find)
        for step in (blame, delete, check, prevent):
            self.type("m1", step)
        self.check_rows()
