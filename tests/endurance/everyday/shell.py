"""Runs kubectl and Helm for a sequence, and keeps the transcript that explains a broken expectation."""

import contextlib
import json
import os
import select
import shlex
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from kcore.meta.objects import Obj


class BrokenExpectation(Exception):
    """A command failed, hung, or printed something else than a user expects."""


def expect(holds: bool, expectation: str) -> None:
    if not holds:
        raise BrokenExpectation(f'expected {expectation}')


@dataclass(frozen=True)
class Clients:
    """The programs that sequences call, and the cluster that they reach."""

    paths: Mapping[str, str]
    """The executable file of each program, by its name."""
    kubeconfig: Path
    home: Path
    """The directory that replaces the user's home, whose settings, plugins and caches must play no part."""
    timeout_s: float


class Shell:
    """Runs commands in one namespace."""

    def __init__(self, clients: Clients, namespace: str) -> None:
        self._clients = clients
        self.namespace = namespace
        self.transcript: list[str] = []

    def run(self, command: str, stdin: str = '') -> str:
        """Run a command, and return its standard output. Raises BrokenExpectation if it fails or hangs."""
        clients = self._clients
        argv, variables = self._prepare(command)
        try:
            done = subprocess.run(
                argv, input=stdin.encode(), env=variables, capture_output=True, timeout=clients.timeout_s, check=False
            )
        except subprocess.TimeoutExpired as hung:
            self._note(hung.stdout, hung.stderr)
            raise BrokenExpectation(f'the command did not end within {clients.timeout_s:g} s') from None
        self._note(done.stdout, done.stderr)
        if done.returncode:
            raise BrokenExpectation(f'the command exited with {done.returncode}')
        return done.stdout.decode(errors='replace').strip()

    @contextlib.contextmanager
    def started(self, command: str) -> Iterator[str]:
        """Start a command that does not end by itself, yield the first line that it prints, and then kill it."""
        argv, variables = self._prepare(command)
        with subprocess.Popen(argv, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            assert process.stdout is not None
            try:
                readable, _, _ = select.select([process.stdout], [], [], self._clients.timeout_s)
                expect(bool(readable), f'a line within {self._clients.timeout_s:g} s')
                line = process.stdout.readline()
                self._note(line)
                yield line.decode(errors='replace').strip()
            finally:
                process.kill()

    def create(self, obj: Obj) -> None:
        self.run('kubectl create --validate=false -f -', json.dumps(obj))

    def _prepare(self, command: str) -> tuple[list[str], dict[str, str]]:
        """Add a command to the transcript, and return its arguments and its environment."""
        clients = self._clients
        program, *arguments = shlex.split(command)
        variables = {
            'PATH': os.environ.get('PATH', os.defpath),
            'HOME': str(clients.home),
            'TMPDIR': str(clients.home),
            'KUBECONFIG': str(clients.kubeconfig),
        }
        self.transcript.append(f'$ {command}')
        return [clients.paths[program], f'--namespace={self.namespace}', *arguments], variables

    def _note(self, *outputs: bytes | None) -> None:
        for output in filter(None, outputs):
            self.transcript.extend(output.decode(errors='replace').splitlines())
