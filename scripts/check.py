"""One command for the project's checks: `./scripts/check` and `./scripts/test` (`--all`).

Each step is printed with its time; the first failing step's output is shown in full and ends the run.
Arguments after `--` go to pytest: `./scripts/test -- -k rollout`.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BIN = Path(sys.executable).parent
QUICK = 'not e2e and not sim and not whole'
ROOMS = {
    'whole servers and simulations': '(whole or sim) and not e2e',
    'tests on real processes': 'e2e',
}
"""What `--all` adds: name → marker."""
AS_A_USER = ('-q', '--timeout=120', '-p', 'no:asyncio', '-p', 'no:kubeling', '-p', 'kctl.pytest_plugin')
"""Without pytest-asyncio, and with our plugin whether Kubeling is installed or not."""


ENV = {**os.environ, 'PYTHONDONTWRITEBYTECODE': ''}
"""Each worker collects all tests, and compiling those takes it longer than anything else: once is enough."""


def step(name: str, *argv: str) -> None:
    print(f'· {name}', flush=True)
    began = time.monotonic()
    done = subprocess.run(argv, cwd=ROOT, check=False, env=ENV)
    if done.returncode != 0:
        print(f'✗ {name} failed after {time.monotonic() - began:.1f} s', flush=True)
        sys.exit(1)
    print(f'✓ {name}  {time.monotonic() - began:.1f} s', flush=True)


def pytest(name: str, marker: str, *more: str) -> None:
    workers = ('-n', str(max(2, os.cpu_count() or 1)), '--no-loadscope-reorder')
    step(name, sys.executable, '-m', 'pytest', '-m', marker, *workers, *more)


def main() -> None:
    parser = argparse.ArgumentParser(description='House checks.')
    parser.add_argument('--all', action='store_true', help=f'also {", ".join(ROOMS)}')
    parser.add_argument('--checked', action='store_true', help='leave out what ./scripts/check has just run')
    parser.add_argument('pytest', nargs='*', help='arguments for pytest, after --')
    args = parser.parse_args()
    if not args.pytest and not args.checked:
        step('format', str(BIN / 'ruff'), 'format', '--check', '.')
        step('lint', str(BIN / 'ruff'), 'check', '.')
        step('types', sys.executable, '-m', 'mypy')
    if not args.checked:
        pytest('unit tests', QUICK, *args.pytest)
    if args.all:
        for name, marker in ROOMS.items():
            pytest(name, marker, *args.pytest)
        if not args.pytest:
            step('example operators', sys.executable, '-m', 'pytest', 'examples/operators', *AS_A_USER)
    print('all checks passed')


if __name__ == '__main__':
    main()
