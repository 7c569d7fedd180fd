"""Runs programs beside a test cluster, in real time. They end with the test's process, however that ends."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from kcore.children import communicate
from kubeling.cluster.access.environment import child_environment
from kubeling.testing import guarding
from kubeling.testing.errors import CommandFailed, failure_of_command
from kubeling.testing.processes.process import STOP_S

_KILL_AT_END_OF_INPUT = 'read -r target && ! read -r _ && kill -s KILL -- "$target"'


def command_line(words: Sequence[str | os.PathLike[str]], env: Mapping[str, str] | None = None) -> list[str]:
    """The words as text. A program that is not on the PATH may be one of this Python's environment, such as `kopf`."""
    program, *arguments = (os.fspath(word) for word in words)
    if not shutil.which(program, path=(env or {}).get('PATH')):
        program = shutil.which(program, path=os.path.dirname(sys.executable)) or program
    return [program, *arguments]


@asynccontextmanager
async def _started(
    argv: Sequence[str], kubeconfig: Path, env: Mapping[str, str] | None = None, **options: Any
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Start a program. If this process dies during the block, a shell sees its input end, and kills the program."""
    environment = guarding.command_environment({**child_environment(kubeconfig), **(env or {})}, kubeconfig)
    killer = subprocess.Popen(  # noqa: ASYNC220, S603 — it starts at once, and virtual time must not wait for it
        ['/bin/sh', '-c', _KILL_AT_END_OF_INPUT], stdin=subprocess.PIPE, bufsize=0, start_new_session=True
    )
    with killer:
        assert killer.stdin is not None
        try:
            child = await asyncio.create_subprocess_exec(*argv, env=environment, **options)
            killer.stdin.write(b'%d\n' % (-child.pid if options.get('start_new_session') else child.pid))
            yield child
        finally:
            killer.kill()


async def run_program(argv: Sequence[str], kubeconfig: Path, **options: Any) -> None:
    """Run a program until it ends, or until this is cancelled. options: those of `subprocess.Popen`."""
    async with _started(argv, kubeconfig, start_new_session=True, **options) as child:
        try:
            code = await child.wait()
            if code:
                raise CommandFailed(f'{" ".join(argv)} exited with code {code}')
        finally:
            for number in (signal.SIGTERM, signal.SIGKILL):  # to the group, because `go run` starts a child
                with suppress(ProcessLookupError, TimeoutError):
                    os.killpg(child.pid, number)
                    await asyncio.wait_for(child.wait(), STOP_S)


async def output_of(argv: Sequence[str], kubeconfig: Path, stdin: str) -> str:
    """Run a command and return its output. Raises CommandFailed."""
    pipe = asyncio.subprocess.PIPE
    async with _started(argv, kubeconfig, stdin=pipe, stdout=pipe, stderr=pipe) as child:
        try:
            out, err = await communicate(child, stdin.encode())
        finally:
            if child.returncode is None:
                child.kill()
                await child.wait()
    if child.returncode:
        raise failure_of_command(f'{" ".join(argv)}: {(err or out).decode(errors="replace")}')
    return out.decode(errors='replace')
