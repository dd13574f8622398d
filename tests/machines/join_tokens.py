"""Join tokens for scripts. An installation prints those of masters only at a terminal."""

import json
import re
from collections.abc import Callable


def master_tokens(on: Callable[[str, str], str], master: str = "m1") -> list[str]:
    """Creates tokens for two masters."""
    add = "trireme cluster add --kubeconfig=/etc/trireme/kubeconfig --ttl-s=3600 -o json"
    return [json.loads(on(master, add))["token"] for _ in range(2)]


def join_commands(on: Callable[[str, str], str], said: str) -> list[str]:
    """The commands by which two masters and any node join m1, whose installation has printed `said`."""
    command, node_token = re.findall(r"(trireme install --join.*) (\S+)", said)[-1]
    return [f"{command} {token}" for token in (*master_tokens(on), node_token)]
