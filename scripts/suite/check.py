"""`./scripts/check`: format, lint, types, house rules and unit tests. The first step that fails ends the run."""

from __future__ import annotations

import subprocess
import sys
import time

from scripts.suite.run import ENVIRONMENT, PYTEST, ROOT

STEPS = {
    'format': (sys.executable, '-m', 'ruff', 'format', '--check', '.'),
    'lint': (sys.executable, '-m', 'ruff', 'check', '.'),
    'types': (sys.executable, '-m', 'mypy'),
    'unit tests': (*PYTEST, '-m', 'not e2e and not sim and not whole', *(a for a in sys.argv[1:] if a != '--')),
}


def main() -> int:
    for name, argv in STEPS.items():
        print(f'· {name}', flush=True)
        began = time.monotonic()
        if subprocess.run(argv, cwd=ROOT, check=False, env=ENVIRONMENT).returncode != 0:
            print(f'✗ {name} failed after {time.monotonic() - began:.1f} s', flush=True)
            return 1
        print(f'✓ {name}  {time.monotonic() - began:.1f} s', flush=True)
    print('all checks passed')
    return 0


if __name__ == '__main__':
    sys.exit(main())
