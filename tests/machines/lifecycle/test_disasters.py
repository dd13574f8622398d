"""The procedures for a lost cluster and a stolen key, as printed: each command block must print the lines of the text block after it."""

import re

from cluster import TREE
from database import MANIFESTS, DatabaseCase

OLD_CLIENT = "kubectl --kubeconfig=/tmp/old --insecure-skip-tls-verify auth whoami </dev/null | grep jane"


class Disasters(DatabaseCase):
    def setUp(self) -> None:
        self.power_on("m1")
        self.install_database()
        # Only the backup may bring the database back.
        self.on("m1", f"rm {MANIFESTS}/db.yaml; trireme snapshot recovery-key >recovery.key")
        self.kubeconfig = self.on("m1", "trireme kubeconfig --user=jane")
        self.assertTrue(self.accepts_old_client("m1"))
        self.wait_for_backup("m1")

    def accepts_old_client(self, machine: str) -> bool:
        return self.attempt(machine, f"cat >/tmp/old; {OLD_CLIENT}", self.kubeconfig).returncode == 0

    def follow(self, machine: str, page: str, headings: str) -> None:
        """Runs the sections whose headings match. `…` in the output stands for any text."""
        sections = (TREE / "docs/operate" / page).read_text().split("\n## ")
        chosen = [dict(re.findall(r"```(sh systemd|text)\n(.*?)```", it, re.DOTALL)) for it in sections if re.match(headings, it)]
        self.assertTrue(any(chosen))
        for blocks in filter(None, chosen):
            script = blocks["sh systemd"].replace("trireme install", f"trireme install {self.machines.install_flags}")
            said = self.on(machine, f"exec 2>&1\n{script}")
            for line in blocks.get("text", "").splitlines():
                with self.subTest(line):
                    self.assertRegex(said, ".*".join(map(re.escape, line.split("…"))))

    def test_a_lost_cluster_returns(self) -> None:
        self.replace_machine()
        self.follow("new", "lost-cluster.md", r"\d")
        self.assertTrue(self.accepts_old_client("new"))
        self.check_rows("new")

    def test_a_stolen_key_is_replaced(self) -> None:
        self.follow("m1", "stolen-key.md", "[12]")
        token = self.on("m1", "kubectl create token default").strip()
        self.follow("m1", "stolen-key.md", "[34]")
        self.assertNotIn("bootstrap-token", self.on("m1", "kubectl -n kube-system get secrets"))

        # Step 4 repeats step 2, for a token that was created while the old CA was valid.
        self.follow("m1", "stolen-key.md", "[25]")
        self.fails("m1", f"curl --fail --cacert /etc/trireme/tls/ca.crt --oauth2-bearer {token} https://127.0.0.1:6443/api", "401")

        self.wait_for_backup("m1")
        self.follow("m1", "stolen-key.md", "6")
        self.assertFalse(self.accepts_old_client("m1"))
        self.check_rows()

    def test_a_stolen_ca_is_not_restored(self) -> None:
        self.replace_machine()
        self.follow("new", "stolen-key.md", "Restore under a new CA")
        self.follow("new", "stolen-key.md", "[4-6]")
        self.assertFalse(self.accepts_old_client("new"))
        self.check_rows("new")
