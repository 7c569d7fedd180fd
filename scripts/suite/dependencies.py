"""Check the ranges of pyproject.toml, which users get instead of the lock. It needs a package index."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from scripts import bootstrap
from scripts.suite.run import ROOT, WORKERS, guarded, run_tests
from tests.support.manual.pages import blocks

MANYLINUX = 'manylinux_{}_{}'.format(*bootstrap.OLDEST_GLIBC)
PLATFORMS = (f'x86_64-{MANYLINUX}', f'aarch64-{MANYLINUX}', 'x86_64-apple-darwin', 'aarch64-apple-darwin')
"""The platforms for which docs/start/install.md promises wheels, as uv names them."""
OLDEST_MACOS = '13.0'
LOCKS = ('requirements.lock', 'scripts/locks/dev.lock')
"""The locks that the scripts install. `scripts/locks/quick.lock` is a part of the second."""
RANGES = ('pyproject.toml', '--extra=test')
"""The arguments of uv for what `pip install "kubeling[test]"` asks for."""


class CheckFailed(Exception):
    """A check has failed. The message says why, unless pytest has printed that."""


def uv(*arguments: str | Path) -> str:
    """Run uv in the checkout, and return its output. Raises CheckFailed."""
    argv = [sys.executable, '-m', 'uv', *arguments]
    environment = {**os.environ, 'MACOSX_DEPLOYMENT_TARGET': OLDEST_MACOS}
    done = subprocess.run(argv, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CheckFailed(done.stderr.strip())
    return done.stdout


def check_wheels(scratch: Path) -> None:
    """Raise CheckFailed if a lock, or the newest release in a range, lacks a wheel for a promised platform."""
    problems = []
    for platform in PLATFORMS:
        target = f'--python-platform={platform}', f'--python={sys.executable}'
        # pip prefers a newer release to one with a wheel. So the versions are chosen before wheels are demanded.
        newest = scratch / 'the newest releases'
        newest.write_text(uv('pip', 'compile', *RANGES, *target))
        dry_run = 'pip', 'install', '--dry-run', f'--target={scratch / "empty"}'
        for versions in (newest, *map(Path, LOCKS)):
            try:
                uv(*dry_run, *target, '--no-deps', '--only-binary=:all:', '-r', versions)
            except CheckFailed as error:
                problems.append(f'{versions.name} on {platform}: {error}')
    if problems:
        raise CheckFailed('\n✗ '.join(problems))


def install(python: Path, *arguments: str | Path) -> None:
    uv('pip', 'install', f'--python={python}', '--only-binary=:all:', *arguments)


def install_as_user(folder: Path, *, lowest: bool) -> Path:
    """Make an environment with the checkout and one end of its ranges, and return its interpreter."""
    uv('venv', '--no-python-downloads', f'--python={sys.executable}', folder)
    python = folder / 'bin/python'
    install(python, '-r', *RANGES, f'--resolution={"lowest-direct" if lowest else "highest"}')
    bootstrap.link(next(folder.glob('lib/python*/site-packages')), python.parent)
    return python


def add_test_tools(python: Path, scratch: Path) -> None:
    """Install what our own tests need. All that is installed keeps its version, apart from pytest."""
    installed = uv('pip', 'freeze', f'--python={python}').splitlines()
    kept = scratch / 'kept.txt'
    kept.write_text('\n'.join(line for line in installed if not line.startswith('pytest==')))
    tools = shutil.copy(ROOT / 'scripts/locks/dev.lock', scratch / 'tools.txt')  # uv prefers the versions that it finds
    uv('pip', 'compile', f'--python={python}', 'pyproject.toml', '--extra=dev', '-c', kept, '-o', tools)
    install(python, '-r', tools)


def check_releases(scratch: Path, for_pytest: list[str], environment: dict[str, str], *, lowest: bool) -> None:
    """Run the README's test and then our tests with one end of the ranges. Raises CheckFailed."""
    python = install_as_user(scratch / 'environment', lowest=lowest)
    print('·', *uv('pip', 'freeze', f'--python={python}').split(), flush=True)
    [example] = blocks((ROOT / 'README.md').read_text(), 'python')
    (scratch / 'test_web.py').write_text(example)
    (scratch / 'pytest.ini').touch()  # or pytest would take the checkout's settings
    if run_tests([str(python), '-m', 'pytest', '-q', str(scratch / 'test_web.py')], environment) != 0:
        raise CheckFailed("the README's test failed")
    add_test_tools(python, scratch)
    if run_tests([str(python), '-m', 'pytest', '-n', str(WORKERS), *for_pytest], environment) != 0:
        raise CheckFailed('the tests failed')


def main() -> int:
    parser = argparse.ArgumentParser(prog='./scripts/dependencies', description=__doc__)
    checks = parser.add_subparsers(dest='check', required=True)
    checks.add_parser('wheels', help='resolve the locks and the ranges to wheels for each promised platform')
    for end in ('lowest', 'newest'):
        purpose = f"run the README's test and the quick tests with the {end} releases; other arguments go to pytest"
        checks.add_parser(end, help=purpose, description=purpose)
    args, for_pytest = parser.parse_known_args()
    if for_pytest and args.check == 'wheels':
        parser.error('wheels takes no arguments')
    environment = guarded('test')
    try:
        with tempfile.TemporaryDirectory(prefix='dependencies-') as scratch:
            if args.check == 'wheels':
                check_wheels(Path(scratch))
                print(f'✓ there are wheels for {", ".join(PLATFORMS)}')
            else:
                check_releases(Path(scratch), for_pytest, environment, lowest=args.check == 'lowest')
                print(f'✓ the tests pass with the {args.check} releases')
    except CheckFailed as error:
        print(f'✗ {error}', file=sys.stderr)
        return 1
    return 0


if __name__ == '__main__':
    sys.exit(main())
