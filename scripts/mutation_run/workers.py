"""Sandboxes that have collected the tests of a mutated checkout, and run them on request."""

import contextlib
import os
import queue
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from multiprocessing.connection import Connection, Pipe
from pathlib import Path

from scripts.mutation_run import probes, sandbox
from scripts.mutation_run.mutants import PROBES
from scripts.mutation_run.record import Outcome

# `--rest` gives each test the one setup that CI runs. The plugin has its own time limits.
PYTEST = ('-m', 'pytest', '-p', 'scripts.mutation_run.plugin', '--rest', '--timeout=0', '--assert=plain', '--tb=native')


class WorkerEnded(Exception):
    """A sandbox has ended, for a reason that is in the log."""


class Workers:
    def __init__(self, connections: Sequence[Connection]) -> None:
        self.count = len(connections)
        self.tests: list[str] = []
        """The ids of the collected tests."""
        self.imported: set[int] = set()
        """The mutants that were reached during the collection."""
        self._idle: queue.SimpleQueue[Connection] = queue.SimpleQueue()
        for connection in connections:
            with _noticing_the_end():
                self.tests, self.imported = connection.recv()
            self._idle.put(connection)

    def run(self, limits: Mapping[str, float], mutants: Sequence[int]) -> list[Outcome]:
        """Call `plugin.Runner.run` in an idle sandbox. Several threads may do so."""
        connection = self._idle.get()
        try:
            with _noticing_the_end():
                connection.send((limits, mutants))
                outcomes: list[Outcome] = connection.recv()
        finally:
            self._idle.put(connection)
        return outcomes


@contextlib.contextmanager
def _noticing_the_end() -> Iterator[None]:
    try:
        yield
    except (EOFError, OSError) as error:
        raise WorkerEnded from error


def _not_copied(folder: str, names: list[str]) -> set[str]:
    outputs = ('build', 'dist') if folder == '.' else ()  # below the top, `build` is a package
    return shutil.ignore_patterns('.venv*', '.git', '.*cache', '.kubeling*', 'node_modules', *outputs)(folder, names)


@contextlib.contextmanager
def started(sources: Mapping[str, str], files: Sequence[str], count: int, log: Path) -> Iterator[Workers]:
    """Copy the checkout with the mutated `sources`, and collect the test `files` in `count` sandboxes."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=log.parent, ignore_cleanup_errors=True)))
        checkout = folder.resolve() / 'checkout'
        shutil.copytree('.', checkout, symlinks=True, ignore=_not_copied)
        shutil.copy(probes.__file__, checkout / f'{PROBES.replace(".", "/")}.py')
        for path, source in sources.items():
            (checkout / path).write_text(source)
        log.write_text('')
        connections = [stack.enter_context(_sandbox(checkout, number, files, log)) for number in range(count)]
        yield Workers(connections)


@contextlib.contextmanager
def _sandbox(checkout: Path, number: int, files: Sequence[str], log: Path) -> Iterator[Connection]:
    work = checkout.with_name(f'work-{number}')
    work.mkdir()
    work.chmod(0o1777)
    switches = work / Path(probes.SWITCHES).name
    switches.write_bytes(bytes(probes.SIZE))
    switches.chmod(0o666)  # some tests run commands as other users
    ours, theirs = Pipe()
    options = (f'--basetemp={sandbox.TEST_FILES}', f'--requests-descriptor={theirs.fileno()}')
    command = sandbox.command(checkout, work, *PYTEST, *options, *files)
    with theirs, log.open('a') as output:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            pass_fds=[theirs.fileno()],
            env={**os.environ, 'PYTHONHASHSEED': '0'},  # all sandboxes must give the tests the same ids
        )
    try:
        yield ours
    finally:
        process.kill()
        process.wait()
