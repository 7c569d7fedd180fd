"""`./scripts/check`: format, lint, types and house rules. The steps run side by side, and start no server."""

import argparse
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from scripts.suite.run import ENVIRONMENT, ROOT
from tests.lab.systems import require_linux

STEPS = {
    'format': ('ruff', 'format', '--check', '.'),
    'lint': ('ruff', 'check', '.'),
    'types': ('mypy',),
    'house rules': ('pytest', 'tests/house'),
}


def run_step(name: str, arguments: list[str]) -> bool:
    """Run a step, and print its output if it fails. Returns whether it passed."""
    began = time.monotonic()
    argv = [sys.executable, '-m', *STEPS[name], *arguments]
    done = subprocess.run(argv, cwd=ROOT, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    seconds = time.monotonic() - began
    if done.returncode == 0:
        print(f'✓ {name}  {seconds:.1f} s', flush=True)
    else:
        print(f'{done.stdout}{done.stderr}✗ {name} failed after {seconds:.1f} s', flush=True)
    return done.returncode == 0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='./scripts/check',
        description='Checks format, lint, types and house rules.',
        epilog='Other arguments go to pytest, which runs the house rules.',
    )
    _, for_pytest = parser.parse_known_args([argument for argument in sys.argv[1:] if argument != '--'])
    require_linux('check', 'for the types of the code that runs containers')
    print(f'· {", ".join(STEPS)}', flush=True)
    with ThreadPoolExecutor(len(STEPS)) as pool:
        steps = [pool.submit(run_step, name, for_pytest if name == 'house rules' else []) for name in STEPS]
    if not all(step.result() for step in steps):
        return 1
    print('all checks passed')
    return 0


if __name__ == '__main__':
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
