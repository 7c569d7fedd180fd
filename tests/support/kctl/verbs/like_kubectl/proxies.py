"""Runs `proxy` of either program, and sends requests through it."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection

REQUESTS = '>'
"""In a row, this word ends the command. Requests follow: a method, a path, and `Name:value` for headers."""


@contextmanager
def started(argv: list[str], env: dict[str, str]) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
    """A running proxy and the address that it has printed, which is empty if it has ended at once."""
    with subprocess.Popen(argv, env=env, cwd=env.get('PWD'), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            yield process, process.stdout.readline().decode().removeprefix('Starting to serve on ').strip()
        finally:
            process.kill()


def answers(words: list[str], env: dict[str, str]) -> tuple[int, bytes, bytes]:
    """The exit code, the answers and the errors of a row's proxy. One that has served counts as a success."""
    at = words.index(REQUESTS)
    with started(words[:at], env) as (process, address):
        if not address:
            return process.wait(), b'', process.stderr.read()
        requests = re.findall(r'([A-Z]+) (/\S*)((?: [\w-]+:\S*)*)', ' '.join(words[at + 1 :]))
        out = b''.join(_answer(address, *request) for request in requests)
        process.kill()
        return 0, out, process.stderr.read()


def _answer(address: str, method: str, path: str, headers: str) -> bytes:
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request(method, path, headers=dict(header.split(':', 1) for header in headers.split()))
        response = connection.getresponse()
        location = response.getheader('Location')
        return (
            f'{method} {path} {response.status} '.encode()
            + (location.encode() if location else response.read())
            + b'\n'
        )
