"""Check the current commit, and build its release into dist/: wheel, source archive, site and checksums.

Nothing is tagged or published. A further run skips each step that has passed, unless a file that it depends on has
changed.
"""

import argparse
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Iterable, Iterator
from datetime import date
from functools import partial
from pathlib import Path

from kcore import __version__
from scripts.suite.passed import PassedSteps, TreeChanged
from tests.lab.localcluster import OFFLINE
from tests.support import releases
from tests.support.jobs import Jobs, overlap
from tests.support.paths import ROOT
from tests.support.tiers import PROCESSES, SERVERS, UNIT

BUILD = 'import sys; from setuptools import build_meta; getattr(build_meta, sys.argv[1])(sys.argv[2])'
REASONS = 'bench/regressions.toml'
GROWTH_MAX = 1.03
"""The factor by which a count of instructions may exceed the last release's without a recorded reason."""
TESTS_OF_CORE = (
    'tests/processes/mission',
    'tests/servers/kclient',
    'tests/servers/kapi/server',
    'tests/servers/testing',
)
ON_ANY_AIOHTTP = ['env', 'KUBELING_PUBLIC_AIOHTTP=1', 'scripts/test', *TESTS_OF_CORE]
"""Runs the tests of the core without aiohttp's internals, which users lose with its next release."""


class StepFailed(Exception):
    """A command of the release ended with an error. The message has its output."""


def run(*argv: str | Path, cwd: Path = ROOT) -> str:
    """Run a command and return its output. Raises StepFailed."""
    environment = {**os.environ, **OFFLINE}
    done = subprocess.run(argv, cwd=cwd, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise StepFailed(f'{" ".join(map(str, argv))} failed:\n{done.stdout}{done.stderr}')
    return done.stdout


def run_visibly(command: list[str]) -> None:
    """Run a check as CI does, with its output on the terminal. Raises StepFailed."""
    if subprocess.run(command, cwd=ROOT, env={**os.environ, 'CI': 'true'}, check=False).returncode != 0:
        raise StepFailed(f'{" ".join(command)} failed')


def is_code(path: str) -> bool:
    """Whether each long step depends on a file. Only Markdown and the tests of the tiers do not count."""
    return not path.endswith('.md') and not path.startswith((UNIT, SERVERS, PROCESSES, 'tests/house/'))


def concerns_job(jobs: Jobs, name: str, path: str) -> bool:
    """Whether a job must run again after a change of a file. Only its own tests count among those of the tiers."""
    return is_code(path) or (not path.endswith('.md') and name in jobs.running(path))


def concerns_core(path: str) -> bool:
    """Whether the tests of the core must run again without aiohttp's internals after a change of a file."""
    folder = Path(path).parent.as_posix()
    return is_code(path) or (path.endswith('.py') and any(overlap(folder, tests) for tests in TESTS_OF_CORE))


def steps_of_tests(checkout: Path) -> list[tuple[list[str], Callable[[str], bool]]]:
    """The checks, the quick tests and each job in all its setups, each with the files on which it depends.

    Together they have all tests of `--full`. The lines of the quick tests count for the jobs that judge a folder.
    """
    jobs = Jobs(checkout)
    short = [['scripts/check'], ['scripts/coverage', 'record', 'scripts/test']]
    return [
        *((command, lambda _: True) for command in short),
        *((['scripts/test', '--job', name, '--full'], partial(concerns_job, jobs, name)) for name in jobs.by_name),
    ]


def readers_of_pages(checkout: Path, changed: Iterable[str]) -> list[str]:
    """The slow tests that read the Markdown among some files: those of the whole manual, and those that name a page."""
    names = {Path(path).name for path in changed if path.endswith('.md')}
    if not names:
        return []
    files = (file for tier in (SERVERS, PROCESSES) for file in (checkout / tier).rglob('test_*.py'))
    naming = (file for file in files if any(name in file.read_text() for name in names))
    return ['tests/processes/manual', *sorted(str(file.relative_to(checkout)) for file in naming)]


def obstacles(checkout: Path, version: str) -> Iterator[str]:
    """What keeps the checkout's commit from being released as this version."""
    if run('git', 'status', '--porcelain', cwd=checkout):
        yield 'the checkout has changes that are not committed'
    newest = re.search(r'^## (.*)\n+(?!## )\S', (checkout / 'CHANGELOG.md').read_text(), re.MULTILINE)
    if newest is None or newest[1] != version:
        yield f'CHANGELOG.md does not begin with the notes of {version}'
    if '.dev' not in version and not (checkout / f'tests/released/{version}.txt').exists():
        yield f'tests/released/{version}.txt does not record the public names'
    tags_here = run('git', 'tag', '--points-at', 'HEAD', cwd=checkout).split()
    if run('git', 'tag', '--list', f'v{version}', cwd=checkout) and f'v{version}' not in tags_here:
        yield f'another commit has the tag v{version}'


def regressions(checkout: Path, counted: str) -> Iterator[str]:
    """The rows that cost too much more than in the last release, and for which the checkout records no reason.

    `counted` is the output of `bench instructions --against` that release.
    """
    reasons = tomllib.loads((checkout / REASONS).read_text()).get(releases.LAST, {})
    for row in map(json.loads, counted.splitlines()):
        if row['value'] > GROWTH_MAX * row['peer_value'] and not reasons.get(row['case']):
            yield (
                f'{row["case"]} takes {row["value"]:,} instructions, and took {row["peer_value"]:,} in '
                f'{releases.LAST}: lower the count, or record the reason in {REASONS}'
            )


def check_instructions() -> None:
    """Count this commit and the last release, since counts differ between interpreters. Raises StepFailed."""
    with tempfile.TemporaryDirectory(prefix='kubeling-release-') as last:
        try:
            releases.check_out(releases.LAST, Path(last))
        except subprocess.CalledProcessError as error:
            raise StepFailed(f'the history lacks {releases.LAST}: git fetch --unshallow') from error
        counted = run(sys.executable, '-m', 'bench', 'instructions', '--against', last)
    found = list(regressions(ROOT, counted))
    if found:
        raise StepFailed('\n✗ '.join(found))


def build(scratch: Path, into: Path) -> Path:
    """Build the source archive from the commit, and the wheel from that archive. Returns the wheel."""
    run('git', 'archive', '--prefix=commit/', f'--output={scratch / "commit.tar"}', 'HEAD')
    run('tar', '-xf', 'commit.tar', cwd=scratch)
    run(sys.executable, '-c', BUILD, 'build_sdist', into, cwd=scratch / 'commit')
    run('tar', '-xf', into / f'kubeling-{__version__}.tar.gz', cwd=scratch)
    run(sys.executable, '-c', BUILD, 'build_wheel', into, cwd=scratch / f'kubeling-{__version__}')
    return next(into.glob('*.whl'))


def try_out(wheel: Path, folder: Path) -> None:
    """Install the wheel with the locked packages alone, and use it outside the checkout."""
    run(sys.executable, '-m', 'venv', folder)
    pip = folder / 'bin/pip'
    kctl = folder / 'bin/kctl'
    run(pip, 'install', '--no-compile', '--no-deps', '--require-hashes', '-r', ROOT / 'requirements.lock')
    run(pip, 'install', '--no-compile', '--no-deps', wheel)
    run(pip, 'check')
    run(kctl, 'help', 'changelog', cwd=folder)
    run(kctl, 'cluster', 'run', '--pods', 'simulated', '--', kctl, 'get', 'nodes', cwd=folder)


def write_checksums(folder: Path) -> None:
    lines = [f'{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n' for file in sorted(folder.iterdir())]
    (folder / 'SHA256SUMS').write_text(''.join(lines))


def release(into: Path, *, with_tests: bool) -> None:
    """Run all steps. The folder `into` gets its files only if every step has passed. Raises StepFailed, TreeChanged."""
    passed = PassedSteps(ROOT)
    passed.run(f'the count of instructions beside {releases.LAST}', check_instructions, is_code)
    for check in ('wheels', 'lowest', 'newest'):  # these hold for a day, because other projects make releases too
        command = ['scripts/dependencies', check]
        passed.run(f'{" ".join(command)} on {date.today()}', partial(run_visibly, command), is_code)
    for command, depends_on in [(ON_ANY_AIOHTTP, concerns_core), *(steps_of_tests(ROOT) if with_tests else ())]:
        passed.run(' '.join(command), partial(run_visibly, command), depends_on)
    if with_tests and (readers := readers_of_pages(ROOT, passed.ignored)):
        command = ['scripts/test', '--full', *readers]
        passed.run(' '.join(command), partial(run_visibly, command))
    with tempfile.TemporaryDirectory(prefix='kubeling-release-') as name:
        scratch = Path(name)
        files = scratch / 'dist'
        print('· building the site', flush=True)
        run('scripts/site')
        print('· building the package', flush=True)
        wheel = build(scratch, files)
        print('· installing the wheel, and starting a cluster with it', flush=True)
        try_out(wheel, scratch / 'environment')
        shutil.make_archive(str(files / f'kubeling-{__version__}-site'), 'gztar', ROOT / 'build', 'site')
        write_checksums(files)
        if into.exists():
            shutil.rmtree(into)
        shutil.copytree(files, into)


def main() -> int:
    parser = argparse.ArgumentParser(prog='./scripts/release', description=__doc__)
    parser.add_argument(
        '--without-tests',
        action='store_true',
        help='for a commit that has passed .ci/run, every job and ./scripts/test --full',
    )
    args = parser.parse_args()
    into = ROOT / 'dist' / __version__
    try:
        found = list(obstacles(ROOT, __version__))
        if found:
            raise StepFailed('\n✗ '.join(found))
        release(into, with_tests=not args.without_tests)
    except (StepFailed, TreeChanged) as error:
        print(f'✗ {error}', file=sys.stderr)
        return 1
    print(f'✓ {into} has {", ".join(sorted(file.name for file in into.iterdir()))}')
    return 0


if __name__ == '__main__':
    sys.exit(main())
