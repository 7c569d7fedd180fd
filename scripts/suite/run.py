"""`./scripts/test`: one pytest run. `--full` also repeats some tests on the oldest and the newest Python."""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
from pathlib import Path

from scripts.lab import guard
from scripts.lab.systems import require_linux
from tests.support.needs import SUPPORTED_PYTHONS, complaint, is_fatal, is_met

ROOT = Path(__file__).resolve().parents[2]
CORES = len(os.sched_getaffinity(0)) if sys.platform == 'linux' else (os.cpu_count() or 1)
MOST_WORKERS = 8
"""Most test workers. Each runs up to three clusters at a time, and a machine has 31 blocks of addresses for them."""
WORKERS = min(CORES + 1, MOST_WORKERS)
"""The number of test workers. Tests of real processes wait for a fifth of their time, which one more worker fills."""
PYTEST = (sys.executable, '-m', 'pytest', '-n', str(WORKERS), '--no-loadscope-reorder')
ENVIRONMENT = {**os.environ, 'PYTHONDONTWRITEBYTECODE': ''}
"""The workers' environment, with bytecode caching on: each collects all tests, and compiling is most of that work."""
PYTHON_DEPENDENT = (
    'tests/processes/released',  # it has the longest tests, which would otherwise run alone at the end
    'tests/processes/mission',
    'tests/processes/kcore',
    'tests/processes/knode/runtime',
    'tests/processes/tracer',
    'tests/servers/testing',
    'tests/unit/kclient',
    'tests/unit/kcore',
    'tests/unit/released',
)
"""The tests of what differs between Pythons: asyncio's internals, TLS, imports, annotations, forks and `os`."""
PYTHON_DEPENDENT_IN_CI = ('tests/processes/mission', 'tests/unit/kcore')
"""The part of those that `--rest` repeats."""


def guarded(name: str) -> dict[str, str]:
    """Tie the tests' clusters to this command, and return the tests' environment. Their files stay, for debugging."""
    return {**ENVIRONMENT, 'TMPDIR': str(guard.begin(name))}


def run_tests(argv: list[str], environment: dict[str, str]) -> int:
    """Run pytest, and return its exit code. After a signal it prints its result so far."""
    with (
        subprocess.Popen(argv, cwd=ROOT, env=environment) as process,
        guard.winding_down(lambda: process.send_signal(signal.SIGINT)),
    ):
        return process.wait()


def on_other_pythons(folders: tuple[str, ...], environment: dict[str, str]) -> list[str]:
    """Runs the folders with each supported Python but this one. Returns the Pythons that failed."""
    failed = []
    for version in SUPPORTED_PYTHONS:
        python = f'python{version}'
        if version == f'{sys.version_info.major}.{sys.version_info.minor}':
            continue
        if is_met(python):
            print(f'· what can differ on Python {version}', flush=True)
            choice = {'PYTHON': python, 'KUBELING_VENV': str(ROOT / f'.venv-{version}')}
            argv = [str(ROOT / 'scripts' / 'test'), *folders]
            if run_tests(argv, environment | choice) != 0:
                failed.append(python)
        else:
            print(f'· skipped the tests on Python {version}; that run {complaint(python)}', flush=True)
            if is_fatal(python):
                failed.append(python)
    return failed


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='./scripts/test',
        description="Runs Kubeling's own tests. Without options it needs only Python.",
        epilog='Other arguments go to pytest, for example: ./scripts/test -k rollout -x',
        allow_abbrev=False,
    )
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument('--full', action='store_true', help='add whole servers, containers and outside programs')
    scope.add_argument('--rest', action='store_true', help='run what --full adds, each test in one setup')
    args, for_pytest = parser.parse_known_args()
    if args.full or args.rest:
        require_linux('test --full', 'for real pods and containers')
    argv = [*PYTEST, *(argument for argument in sys.argv[1:] if argument != '--')]
    environment = guarded('test')
    code = run_tests(argv, environment)
    if code != 0 or for_pytest or not (args.full or args.rest):
        return code
    failed = on_other_pythons(PYTHON_DEPENDENT if args.full else PYTHON_DEPENDENT_IN_CI, environment)
    if failed:
        print(f'✗ the tests did not pass on {" and ".join(failed)}')
        return 1
    return 0


if __name__ == '__main__':
    sys.exit(main())
