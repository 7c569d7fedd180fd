"""Print the changed lines of the product that no recorded test has run, and exit with 1 if there is one."""

import argparse
import signal
import subprocess
import sys

from scripts.coverage_run.recording import COMMANDS, AlreadyRecording, recording
from tests.support import releases
from tests.support.jobs import Jobs
from tests.support.paths import ROOT


def record(command: list[str]) -> int:
    signal.signal(signal.SIGINT, lambda *_: None)  # the command gets Ctrl-C too, and prints its result so far
    try:
        with recording(ROOT, COMMANDS, is_added=True):
            return subprocess.call(command)
    except (AlreadyRecording, OSError) as error:
        print(f'✗ {error}')
        return 1


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='./scripts/coverage', description=__doc__, epilog='.ci/run and the jobs record their own tests.'
    )
    last = releases.COMMITS[releases.LAST]
    parser.add_argument('--since', default=last, metavar='COMMIT', help=f'default: release {releases.LAST}')
    answering = [job.name for job in Jobs(ROOT).by_name.values() if job.folders]
    parser.add_argument('--job', choices=answering, help="judge this job's folders, which the presubmit leaves out")
    recorder = parser.add_subparsers(dest='action').add_parser('record', help='run a command, and record its lines')
    recorder.add_argument('command', nargs=argparse.PARSER, help='for example: ./scripts/test tests/unit/kctl')
    args = parser.parse_args()
    if args.action == 'record':
        return record(args.command)
    from scripts.coverage_run.verdict import judge  # noqa: PLC0415 — the quick tests' environment lacks coverage.py

    return 0 if judge(ROOT, args.since, args.job) else 1


if __name__ == '__main__':
    sys.exit(main())
