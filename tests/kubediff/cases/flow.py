"""A reader for YAML's flow style, with commas optional."""

import json
import re
from typing import Any

TOKEN = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|[{}\[\]]|:(?=\s)|(?:[^\s{}\[\],:]|:(?!\s))+""")


def flow(text: str) -> Any:
    """One value in flow style."""
    tokens = iter(TOKEN.findall(text))

    def value(token: str) -> Any:
        if token == "[":
            return [value(t) for t in iter(tokens.__next__, "]")]
        if token == "{":
            return {key.strip("'"): next(tokens) and value(next(tokens)) for key in iter(tokens.__next__, "}")}
        if token[0] == "'":
            return token[1:-1]
        return json.loads(token) if re.fullmatch(r'".*"|true|false|null|-?\d+(\.\d+)?', token) else token

    result = value(next(tokens))
    assert next(tokens, None) is None, text
    return result
