"""Check the current commit, and build its release into dist/: wheel, source archive, site and checksums.

Nothing is tagged or published. A further run on the same tree skips the tests that have passed.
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
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from kcore import __version__
from scripts.suite.passed import PassedSteps, TreeChanged
from tests.lab.localcluster import OFFLINE
from tests.support import releases
from tests.support.jobs import Jobs
from tests.support.paths import ROOT

BUILD = 'import sys; from setuptools import build_meta; getattr(build_meta, sys.argv[1])(sys.argv[2])'
REASONS = 'bench/regressions.toml'
GROWTH_MAX = 1.03
"""The factor by which a count of instructions may exceed the last release's without a recorded reason."""
ON_ANY_AIOHTTP = [
    *('env', 'KUBELING_PUBLIC_AIOHTTP=1', 'scripts/test'),
    *('tests/processes/mission', 'tests/servers/kclient', 'tests/servers/kapi/server', 'tests/servers/testing'),
]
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


def commands_of_tests(checkout: Path) -> list[list[str]]:
    """The checks, the quick tests and each job in all its setups. Together they have all tests of `--full`."""
    jobs = [['scripts/test', '--job', name, '--full'] for name in Jobs(checkout).by_name]
    return [['scripts/check'], ['scripts/test'], *jobs]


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
    passed.run(f'the count of instructions beside {releases.LAST}', check_instructions)
    # These run each time, because other projects may have made releases since the last run.
    print('· resolving the dependencies to wheels for each platform', flush=True)
    run('scripts/dependencies', 'wheels')
    for end in ('lowest', 'newest'):
        run_visibly(['scripts/dependencies', end])
    for command in [ON_ANY_AIOHTTP, *(commands_of_tests(ROOT) if with_tests else ())]:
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
