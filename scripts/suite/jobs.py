"""`./scripts/jobs`: prints the area jobs that a change concerns, one on each line."""

import argparse
import subprocess
import sys

from scripts.suite.changes import changed_files
from tests.support.jobs import FILE, Jobs
from tests.support.paths import ROOT


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='./scripts/jobs',
        description=f'Prints the area jobs that a change concerns, according to {FILE}.',
        epilog='`./scripts/test --job NAME` runs one. The presubmit, .ci/run, is due for every change.',
    )
    parser.add_argument('--since', default='HEAD', metavar='COMMIT', help='what to compare with (default: HEAD)')
    parser.add_argument('--why', action='store_true', help='also print the files that concern each job')
    args = parser.parse_args()
    try:
        files = changed_files(ROOT, args.since)
    except OSError, subprocess.CalledProcessError:
        parser.error(f'Git cannot list the changes since {args.since}')
    if not files:  # silence would pass for "no job is due"
        parser.error(f'no file has changed since {args.since}; name the commit before your change with --since')
    jobs = Jobs(ROOT)
    concerned = {file: jobs.concerned_by(file) for file in files}
    causes = {name: [file for file in files if name in concerned[file]] for name in jobs.areas}
    for name in jobs.areas:
        if causes[name]:
            print(name, *(causes[name] if args.why else ()), sep='\n    ')
    if not any(causes.values()):
        print(f'The changes since {args.since} concern only the presubmit.', file=sys.stderr)
    return 0


if __name__ == '__main__':
    sys.exit(main())
