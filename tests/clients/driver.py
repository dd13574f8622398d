"""A process with one client library, which runs a command for each line: TIMEOUT COMMAND NAME ARGUMENT.

It has one client, one session and one lock at a time. It answers with the result or the kind of error, in the same words in each language.
The library's log goes to a file.
"""

import os
import select
import subprocess
import uuid
from pathlib import Path

from common import WAIT_SECONDS


class Driver:
    def __init__(self, language: str, **variables: str) -> None:
        pipe = subprocess.PIPE
        self.log = Path(f"{language}-{uuid.uuid4()}.log")
        with self.log.open("wb") as log:
            program = f"./{language}-driver"
            self.process = subprocess.Popen([program], stdin=pipe, stdout=pipe, stderr=log, bufsize=0, env=os.environ | variables)
        self.connected = self("connect")

    def __call__(self, command: str, name: object = "", argument: object = "", timeout: float = 60) -> str:
        self.send(command, name, argument, timeout)
        return self.receive()

    def send(self, command: str, name: object = "", argument: object = "", timeout: float = 60) -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{timeout} {command} {name} {argument}\n".encode())

    def receive(self) -> str:
        assert self.process.stdout
        assert select.select([self.process.stdout], [], [], WAIT_SECONDS)[0], "the driver does not answer"
        line: bytes = self.process.stdout.readline()
        assert line, f"the driver has exited: {self.log.read_text()}"
        return line.decode().strip()

    def repetitions(self) -> int:
        return self.log.read_text().count("repeating")

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
