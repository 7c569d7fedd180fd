"""`python -m bench instructions`: the processor's instructions for one operation, as Valgrind's Cachegrind counts them.

A count is the difference of two run lengths. It does not depend on the machine's load, so it shows gains that are too
small to time. It leaves out the kernel and the waits for memory. `bench/counted` has the work.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from bench.common import CannotRun, Settings
from bench.control_plane import objects
from bench.figures import Figures, emit
from kcore.env.simulated.loop import EPOCH
from kcore.meta.objects import Obj
from kubeling.testing.garbage import STOPPED_MAX
from tests.support.paths import ROOT

NAME = 'instructions'
CHECKOUT_S = 60
"""About how long all rows of one checkout take."""
Rows = Mapping[str, Sequence[Any]]
"""For each row, a module of `bench.counted`, one of its functions, and the arguments."""


def rows(*, smoke: bool = False) -> Rows:
    puts = 16 if smoke else 1600
    numbers = range(3 if smoke else 3 * objects.APPS)
    pods = [_numbered(objects.pod(n), n) for n in numbers]
    databases = [_numbered(objects.database(n), n) for n in numbers]
    nodes = [objects.node(n, f'{EPOCH:%FT%TZ}') for n in range(10)]
    first = _in_namespace(objects.deployment(0, 1 if smoke else 10))
    second = _in_namespace(objects.deployment(1, 1 if smoke else 100))
    return {
        'create-pod': ('cluster', 'create', pods),
        'apply-pod': ('cluster', 'apply', pods),
        'patch-pod': ('cluster', 'patch', pods),
        'get-pod': ('cluster', 'get', pods),
        'create-custom': ('cluster', 'custom', 'create', objects.definition(), databases),
        'apply-custom': ('cluster', 'custom', 'apply', objects.definition(), databases),
        'patch-custom': ('cluster', 'custom', 'patch', objects.definition(), databases),
        'get-custom': ('cluster', 'custom', 'get', objects.definition(), databases),
        'deployment-pod': ('cluster', 'deploy', nodes, first, second),
        'further-test': ('cluster', 'further_test', 1 if smoke else STOPPED_MAX),  # with one collection of garbage
        'put': ('store', 'put', puts),
        'watch-1': ('store', 'watch', puts, 1),
        'watch-100': ('store', 'watch', puts, 100),
    }


def _numbered(obj: Obj, n: int) -> Obj:
    return _in_namespace(json.loads(json.dumps(obj).replace(objects.SERIAL, f'{n:07}')))


def _in_namespace(obj: Obj) -> Obj:
    return obj | {'metadata': obj['metadata'] | {'namespace': 'default'}}


def perform(checkout: Path, chosen: Rows, under: Sequence[str] = ()) -> list[list[int]]:
    """Do the work of the rows in a new process. Returns each row's operations and its two marks. Raises CannotRun."""
    argv = [*under, sys.executable, '-m', 'bench.counted', str(checkout.resolve())]
    env = {**os.environ, 'PYTHONHASHSEED': '0', 'PYTHONDONTWRITEBYTECODE': ''}
    calls = json.dumps(list(chosen.values()))
    done = subprocess.run(argv, input=calls, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
    if done.returncode:
        raise CannotRun(f'the work failed with the code of {checkout}:\n{done.stderr}')
    return [json.loads(line) for line in done.stdout.splitlines()]


def cachegrind(folder: Path) -> list[str]:
    """The command under which a program leaves the count at each of its marks in a folder. Raises CannotRun."""
    if not shutil.which('valgrind'):
        raise CannotRun('counting instructions needs Valgrind: sudo apt-get install valgrind')
    return ['valgrind', '--quiet', '--tool=cachegrind', '--cache-sim=no', f'--cachegrind-out-file={folder}/%p']


def per_operation(folder: Path, operations: int, *marks: int) -> int:
    """The instructions between two marks, for one operation."""
    shorter, longer = (int((folder / str(mark)).read_bytes().rpartition(b'summary:')[2]) for mark in marks)
    return round((longer - shorter) / operations)


def count(checkout: Path, names: Sequence[str], *, smoke: bool = False) -> dict[str, int]:
    """Count the named rows with the code of a checkout. Raises CannotRun."""
    rehearsed = rows(smoke=True)
    counted = rows(smoke=smoke)
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        under = cachegrind(Path(folder))
        # The rehearsal compiles the modules, which would take minutes under Valgrind.
        perform(checkout, {name: rehearsed[name] for name in names})
        spans = perform(checkout, {name: counted[name] for name in names}, under)
        return {name: per_operation(Path(folder), *span) for name, span in zip(names, spans, strict=True)}


def run(settings: Settings) -> None:
    ours = {name: Figures() for name in rows() if settings.wants(NAME, name)}
    if not ours:
        return
    theirs = {name: Figures() for name in ours}
    sides = [(ROOT, ours), (settings.against, theirs)] if settings.against else [(ROOT, ours)]
    settings.plan(len(sides), CHECKOUT_S)
    for checkout, figures in sides:
        for _ in settings.runs_of(str(checkout)):
            for name, found in count(checkout, list(ours), smoke=settings.smoke).items():
                figures[name].add(instructions=found)
    for name, mine in ours.items():
        emit(NAME, name, mine, (str(settings.against), theirs[name]) if settings.against else None)
