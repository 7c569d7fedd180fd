"""`./scripts/repeat`: runs tests many times beside busy loops, because most races show only on a busy machine."""

import argparse
import subprocess
import sys

from scripts.suite.changes import changed_tests
from scripts.suite.run import CORES, PYTEST, ROOT, guarded, run_tests
from tests.lab import guard


def repeat(tests: list[str], times: int) -> int:
    """Run the tests until a run fails, and return the last exit code. The guard ends the busy loops."""
    environment = guarded('repeat')
    loops = [subprocess.Popen([sys.executable, '-c', 'while True: pass']) for _ in range(CORES)]
    workers = ['-n', '0'] if len(tests) == 1 and '.py' in tests[0] else []
    for number in range(1, times + 1):
        print(f'· run {number} of {times}, beside {len(loops)} busy loops', flush=True)
        code = run_tests([*PYTEST, *workers, '-x', *tests], environment)
        if code != 0:
            outcome = 'was interrupted' if guard.stopped() else 'failed'
            print(f'✗ run {number} of {times} {outcome}')
            return code
    print(f'✓ {times} of {times} runs passed')
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='./scripts/repeat', description='Repeats tests beside one busy loop for each core, until a run fails.'
    )
    parser.add_argument('tests', nargs='*', metavar='TEST', help='folders, files or ids (default: the changed files)')
    parser.add_argument('--since', default='HEAD', metavar='COMMIT', help='what to compare with (default: HEAD)')
    parser.add_argument('--times', type=int, default=20, help='the number of runs (default: 20)')
    args = parser.parse_args()
    if args.times < 1:
        parser.error('--times must be at least 1')
    try:
        tests = args.tests or changed_tests(ROOT, args.since)
    except OSError, subprocess.CalledProcessError:
        parser.error(f'Git cannot list the changes since {args.since}; name the tests')
    if not tests:
        parser.error(f'no test file has changed since {args.since}; name the tests, or use --since')
    return repeat(tests, args.times)


if __name__ == '__main__':
    sys.exit(main())
