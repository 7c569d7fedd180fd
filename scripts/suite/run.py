"""`./scripts/test`: one pytest run. `--full` also repeats the quick tests on the oldest and the newest Python."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from pathlib import Path

from tests.support.needs import SUPPORTED_PYTHONS, complaint, is_fatal, is_met

ROOT = Path(__file__).resolve().parents[2]
MOST_WORKERS = 8
"""Most test workers. Each runs up to three clusters at a time, and a machine has 31 blocks of addresses for them."""
WORKERS = min(len(os.sched_getaffinity(0)) + 1, MOST_WORKERS)
"""The number of test workers. Tests of real processes wait for a fifth of their time, which one more worker fills."""
PYTEST = (sys.executable, '-m', 'pytest', '-n', str(WORKERS), '--no-loadscope-reorder')
ENVIRONMENT = {**os.environ, 'PYTHONDONTWRITEBYTECODE': ''}
"""The workers' environment, with bytecode caching on: each collects all tests, and compiling is most of that work."""


def on_other_pythons() -> list[str]:
    """Runs the quick tests with each supported Python but this one. Returns the Pythons that failed."""
    failed = []
    for version in SUPPORTED_PYTHONS:
        python = f'python{version}'
        if version == f'{sys.version_info.major}.{sys.version_info.minor}':
            continue
        if is_met(python):
            print(f'· the quick tests on Python {version}', flush=True)
            environment = {**ENVIRONMENT, 'PYTHON': python, 'KUBELING_VENV': str(ROOT / f'.venv-{version}')}
            if subprocess.run([ROOT / 'scripts' / 'test'], env=environment, check=False).returncode != 0:
                failed.append(python)
        else:
            print(f'· skipped the quick tests on Python {version}; that run {complaint(python)}', flush=True)
            if is_fatal(python):
                failed.append(python)
    return failed


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='./scripts/test',
        description="Runs Kubeling's own tests. Without options it needs only Linux and Python.",
        epilog='Other arguments go to pytest, for example: ./scripts/test -k rollout -x',
        allow_abbrev=False,
    )
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument('--full', action='store_true', help='add the tests that need Debian packages, root or minutes')
    scope.add_argument('--rest', action='store_true', help='run only what --full adds')
    args, for_pytest = parser.parse_known_args()
    argv = [*PYTEST, *(argument for argument in sys.argv[1:] if argument != '--')]
    os.chdir(ROOT)
    if for_pytest or not (args.full or args.rest):
        os.execve(sys.executable, argv, ENVIRONMENT)
    code = subprocess.run(argv, env=ENVIRONMENT, check=False).returncode
    if code != 0:
        return code
    if failed := on_other_pythons():
        print(f'✗ the quick tests did not pass on {" and ".join(failed)}')
        return 1
    return 0


if __name__ == '__main__':
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
