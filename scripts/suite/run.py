"""`./scripts/test`: one pytest run. A job can add commands, and records the lines that it runs."""

import argparse
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from scripts.coverage_run.recording import AlreadyRecording, recording
from tests.lab import guard
from tests.lab.systems import require_linux
from tests.support.jobs import Job, Jobs

ROOT = Path(__file__).resolve().parents[2]
CORES = len(os.sched_getaffinity(0)) if sys.platform == 'linux' else (os.cpu_count() or 1)
MOST_WORKERS = 8
"""Most test workers. Each runs up to three clusters at a time, and a machine has 31 blocks of addresses for them."""
WORKERS = min(CORES + 1, MOST_WORKERS)
"""The number of test workers. Tests of real processes wait for a fifth of their time, which one more worker fills."""
PYTEST = (sys.executable, '-m', 'pytest', '-n', str(WORKERS), '--no-loadscope-reorder')
ENVIRONMENT = {**os.environ, 'PYTHONDONTWRITEBYTECODE': ''}
"""The workers' environment, with bytecode caching on: each collects all tests, and compiling is most of that work."""


def guarded(name: str) -> dict[str, str]:
    """Tie the tests' clusters to this command, and return the tests' environment. Their files stay, for debugging."""
    return {**ENVIRONMENT, 'TMPDIR': str(guard.begin(name))}


def run_tests(argv: list[str], environment: dict[str, str]) -> int:
    """Run pytest or another check, and return its exit code. After a signal it prints its result so far."""
    with (
        subprocess.Popen(argv, cwd=ROOT, env=environment) as process,
        guard.winding_down(lambda: process.send_signal(signal.SIGINT)),
    ):
        return process.wait()


def run_commands(job: Job, environment: dict[str, str]) -> bool:
    """Run a job's commands until one fails. Returns whether all have passed."""
    for command in job.commands:
        print(f'· {command}', flush=True)
        argv = shlex.split(command)
        try:
            code = run_tests(argv, environment)
        except FileNotFoundError:
            print(f'✗ the job {job.name} needs {argv[0]}, which is not on the PATH')
            return False
        if code != 0:
            print(f'✗ {command} failed')
            return False
    return True


def run_recorded(job: Job, pytest: list[str], environment: dict[str, str]) -> int:
    """Run a job's tests, and record their lines. Then judge the changed lines of its folders, if it has any."""
    try:
        with recording(ROOT, job.name):
            code = run_tests(pytest, environment)
    except AlreadyRecording as error:
        print(f'✗ {error}')
        return 1
    if code != 0 or not job.folders:
        return code
    return run_tests([sys.executable, '-m', 'scripts.coverage_run', f'--job={job.name}'], environment)


def parse(jobs: Jobs) -> tuple[argparse.Namespace, list[str]]:
    """Our own options, and the arguments that are only pytest's."""
    listed = '\n'.join(f'  {job.name:15} {job.about}' for job in jobs.by_name.values())
    parser = argparse.ArgumentParser(
        prog='./scripts/test',
        description="Runs Kubeling's own tests. Without options it needs only Python.",
        epilog=f'jobs:\n{listed}\n\nOther arguments go to pytest, for example: ./scripts/test -k rollout -x',
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument('--job', choices=jobs.by_name, metavar='NAME', help='run one job, each test in one setup')
    parser.add_argument('--rest', action='store_true', help='run the tests of all jobs, each in one setup')
    parser.add_argument('--full', action='store_true', help='run all tests, or those of --job, in all their setups')
    args, for_pytest = parser.parse_known_args([argument for argument in sys.argv[1:] if argument != '--'])
    if args.rest and (args.full or args.job):
        parser.error('--rest cannot be combined with --full or --job')
    return args, for_pytest


def main() -> int:
    jobs = Jobs(ROOT)
    args, for_pytest = parse(jobs)
    job = jobs.by_name.get(args.job)
    if job or args.full or args.rest:
        require_linux('test --job' if job else 'test --full', 'for real pods and containers')
    environment = guarded('test')
    if job and not for_pytest and not run_commands(job, environment):
        return 1
    options = [f'--{name}' for name in ('full', 'rest') if getattr(args, name)]
    if job:
        options.append(f'--job={job.name}')  # pytest takes a separate word for a path until it has loaded our plugins
    if job and not for_pytest and (job.presubmit or job.folders):
        return run_recorded(job, [*PYTEST, *options], environment)
    return run_tests([*PYTEST, *options, *for_pytest], environment)


if __name__ == '__main__':
    sys.exit(main())
