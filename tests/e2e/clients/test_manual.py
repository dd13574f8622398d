"""The manual's blocks of Python, run as printed. KUBECONFIG names a cluster."""

import contextlib
import io
import re
import unittest
from pathlib import Path

import trireme

ROOT = Path(__file__).resolve().parents[3]


def blocks(page):
    return re.findall(r"^```python\n(.*?)^```", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)


def config_map(name=""):
    return trireme.ref("v1", "configmaps", "default", name)


class Manual(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(trireme.Client())

    def test_the_readme(self):
        (block,) = blocks("README.md")
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            exec(block, {})  # noqa: S102
        self.assertEqual(printed.getvalue(), "True\n")
        self.assertEqual(self.client.get_object(config_map("job-1"))["metadata"]["name"], "job-1")
        self.assertEqual(self.client.get("/jobs/last").value, b"job-1")

    def test_the_libraries_page(self):
        transact, atomically = blocks("docs/reference/client-libraries.md")
        session = self.enterContext(trireme.Session(self.client))
        job = self.client.create_object(config_map(), {"metadata": {"name": "report"}})
        self.client.put("/stock", "2")
        names = {
            "client": self.client,
            "lock": self.enterContext(session.lock("/manual/lock")),
            "job": config_map("report"),
            "version": job["metadata"]["resourceVersion"],
            "orders": config_map(),
            "order": {"metadata": {"name": "order-1"}},
        }
        exec(transact + atomically, names)  # noqa: S102
        self.assertTrue(names["done"].succeeded)
        self.assertEqual([self.client.get(key).value for key in ("/jobs/last", "/stock")], [b"report", b"1"])
        self.assertEqual(self.client.get_object(config_map("order-1"))["metadata"]["name"], "order-1")


if __name__ == "__main__":
    unittest.main()
