"""Runs programs beside a test cluster, in real time. They end with the test's process, however that ends."""

import asyncio
import errno
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

from kcore.children import communicate
from kubeling.cluster.access import covered
from kubeling.cluster.access.environment import child_environment
from kubeling.guard.home import links
from kubeling.guard.home.cover import home_of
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


def _environment(kubeconfig: Path, more: Mapping[str, str] | None = None) -> dict[str, str]:
    return guarding.command_environment({**child_environment(kubeconfig), **(more or {})})


@asynccontextmanager
async def _started(argv: Sequence[str], **options: Any) -> AsyncIterator[asyncio.subprocess.Process]:
    """Start a program. If this process dies during the block, a shell sees its input end, and kills the program."""
    killer = subprocess.Popen(  # noqa: ASYNC220, S603 — it starts at once, and virtual time must not wait for it
        ['/bin/sh', '-c', _KILL_AT_END_OF_INPUT], stdin=subprocess.PIPE, bufsize=0, start_new_session=True
    )
    with killer:
        assert killer.stdin is not None
        try:
            child = await asyncio.create_subprocess_exec(*argv, **options)
            killer.stdin.write(b'%d\n' % (-child.pid if options.get('start_new_session') else child.pid))
            yield child
        finally:
            killer.kill()


@contextmanager
def _covered(
    argv: Sequence[str], environment: Mapping[str, str], cwd: str | None, beside: Path
) -> Iterator[covered.Line]:
    """The line that runs a program for which `~/.kube/config` is the test's. beside: gets a temporary folder."""
    with tempfile.TemporaryDirectory(dir=beside, prefix='command-', ignore_cleanup_errors=True) as folder:
        cover = guarding.command_cover(environment, Path(folder))
        if cover:  # the program's parent could only exit with a code
            guarding.check_command(list(argv), environment, cwd)
            folders = [''] if os.sep in argv[0] else os.get_exec_path(environment)
            if not any(Path(cwd or '', one, argv[0]).exists() for one in folders):
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), argv[0])
        home = Path(folder, 'home')
        try:
            with covered.command(argv, cover, home, signals_group=True) as line:
                yield line
        finally:
            links.keep_new_entries(home, home_of(environment))


async def run_program(
    argv: Sequence[str], kubeconfig: Path, env: Mapping[str, str] | None = None, **options: Any
) -> None:
    """Run a program until it ends, or until this is cancelled. options: those of `subprocess.Popen`."""
    environment = _environment(kubeconfig, env)
    with _covered(argv, environment, options.get('cwd'), kubeconfig.parent) as line:
        options['pass_fds'] = (*options.get('pass_fds', ()), *line.descriptors)
        terminate = os.killpg if line.argv == list(argv) else os.kill  # the program's parent signals the group
        async with _started(line.argv, env=environment, start_new_session=True, **options) as child:
            try:
                code = await child.wait()
                if code:
                    raise CommandFailed(f'{" ".join(argv)} exited with code {code}')
            finally:
                # The whole group gets both signals, because `go run` starts a child.
                for send, number in ((terminate, signal.SIGTERM), (os.killpg, signal.SIGKILL)):
                    with suppress(ProcessLookupError, TimeoutError):
                        send(child.pid, number)
                        await asyncio.wait_for(child.wait(), STOP_S)


async def output_of(argv: Sequence[str], kubeconfig: Path, stdin: str) -> str:
    """Run a command that heeds KUBECONFIG, and return its output. Raises CommandFailed."""
    pipe = asyncio.subprocess.PIPE
    async with _started(argv, env=_environment(kubeconfig), stdin=pipe, stdout=pipe, stderr=pipe) as child:
        try:
            out, err = await communicate(child, stdin.encode())
        finally:
            if child.returncode is None:
                child.kill()
                await child.wait()
    if child.returncode:
        raise failure_of_command(f'{" ".join(argv)}: {(err or out).decode(errors="replace")}')
    return out.decode(errors='replace')
