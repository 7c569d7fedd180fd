"""The package, as `pip install` gives it: built, installed without the checkout, and used for a cluster."""

import os
import shlex
import shutil
import subprocess
import sys
import venv
from collections.abc import Callable, Iterator
from importlib.metadata import Distribution, distribution
from pathlib import Path
from zipfile import ZipFile

import pytest
from packaging.requirements import Requirement

from kcore import __version__
from kubeling.packages import PACKAGES
from tests.lab.localcluster import USUAL_PODS
from tests.support.clusters import LocalCluster
from tests.support.installations import copies
from tests.support.manual.pages import DOCS, blocks
from tests.support.manual.shell import replay
from tests.support.paths import ROOT

BUILD = 'import sys; from setuptools import build_meta; getattr(build_meta, sys.argv[1])(sys.argv[2])'


def build(source: Path, kind: str, into: Path) -> Path:
    """The file that `pip` or `build` would make of a source tree."""
    into.mkdir(exist_ok=True)
    argv = [sys.executable, '-c', BUILD, f'build_{kind}', str(into)]
    done = subprocess.run(argv, cwd=source, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return next(into.iterdir())


def needed(requirement: str, seen: set[str], extra: str = '') -> Iterator[str]:
    """The distributions that an installer would fetch."""
    wanted = Requirement(requirement)
    if wanted.name in seen or (wanted.marker is not None and not wanted.marker.evaluate({'extra': extra})):
        return
    seen.add(wanted.name)
    yield wanted.name
    for further in distribution(wanted.name).requires or ():
        yield from needed(further, seen)


def provide(site: Path, requirements: list[str], extra: str = '') -> None:
    """Install by links what the package asks for, and nothing else of this environment."""
    seen: set[str] = set()
    for name in (n for r in requirements for n in needed(r, seen, extra)):
        for file in distribution(name).files or ():
            top = Path(str(file)).parts[0]
            if top not in ('..', '__pycache__') and not (site / top).exists():
                (site / top).symlink_to(distribution(name).locate_file(top))


@pytest.fixture(scope='module')
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp('source')
    for name in PACKAGES:
        shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=shutil.ignore_patterns('__pycache__'))
    shutil.copytree(DOCS, folder / 'docs')
    for name in ('pyproject.toml', 'README.md', 'CHANGELOG.md', 'LICENSE', '.gitignore'):
        shutil.copy(ROOT / name, folder)
    return folder


@pytest.fixture(scope='module')
def wheel(source: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel, built from the source distribution, which shows that this is complete."""
    folder = tmp_path_factory.mktemp('package')
    (folder / 'unpacked').mkdir()
    subprocess.run(['tar', '-xf', build(source, 'sdist', folder / 'sdist'), '-C', folder / 'unpacked'], check=True)
    return build(next((folder / 'unpacked').iterdir()), 'wheel', folder / 'wheel')


@pytest.fixture
def git_url(source: Path, tmp_path: Path) -> str:
    git = [
        'git',
        f'--git-dir={tmp_path / "git"}',
        '--work-tree=.',
        *('-c', 'user.name=a'),
        *('-c', 'user.email=a@example.com'),
    ]
    for args in (['init'], ['add', '.'], ['commit', '--message=All files']):
        subprocess.run([*git, *args], cwd=source, env={'PATH': os.environ['PATH']}, capture_output=True, check=True)
    return f'git+{(tmp_path / "git").as_uri()}'


def install(origin: object, environment: Path, *flags: str) -> Path:
    """As `pip install 'kubeling[test]'` into a new environment, but without an index.

    Returns the environment's `site-packages`.
    """
    venv.create(environment, with_pip=False, symlinks=True)
    site = next(environment.glob('lib/python*/site-packages'))
    provide(site, ['setuptools'])
    pip = [sys.executable, '-m', 'pip', '--python', str(environment / 'bin' / 'python'), '--disable-pip-version-check']
    offline = ['--no-index', '--no-deps', '--no-build-isolation']
    subprocess.run([*pip, 'install', '--quiet', *offline, *flags, str(origin)], check=True)
    provide(site, Distribution.at(next(site.glob('kubeling-*.dist-info'))).requires or [], extra='test')
    return site


def test_the_package_has_the_licence_the_example_and_its_version(wheel: Path) -> None:
    names = ZipFile(wheel).namelist()
    assert 'kubeling/cluster/examples/hello.yaml' in names
    assert {f.relative_to(ROOT).as_posix() for f in (ROOT / 'kapi/ui/static').rglob('*.*')} <= set(names)
    assert {f'kctl/manual/{page.relative_to(ROOT)}' for page in DOCS.rglob('*.md')} <= set(names)
    assert any(name.endswith('licenses/LICENSE') for name in names)
    assert f'-{__version__}-' in wheel.name
    assert not [name for name in names if name.startswith(('tests', 'scripts', 'bench'))]


@pytest.mark.needs('git')
def test_a_git_url_installs_the_same_files_as_the_wheel(wheel: Path, git_url: str, tmp_path: Path) -> None:
    """So the next test holds for both."""
    site = install(git_url, tmp_path / 'env', '--no-compile')
    with ZipFile(wheel) as archive:
        # pip writes the list of files anew.
        packed = {name: archive.read(name) for name in archive.namelist() if not name.endswith('.dist-info/RECORD')}
    installed = {file.relative_to(site).as_posix() for package in PACKAGES for file in (site / package).rglob('*')}
    assert [name for name in sorted(installed - packed.keys()) if (site / name).is_file()] == []
    assert [name for name, content in packed.items() if (site / name).read_bytes() != content] == []
    assert __version__ in subprocess.check_output([tmp_path / 'env/bin/kctl', '--version'], cwd=tmp_path, text=True)


@pytest.mark.needs('curl')
@pytest.mark.timeout(400)
def test_an_installed_package_passes_the_readmes_test_and_runs_the_first_cluster(
    wheel: Path, new_cluster: Callable[[], LocalCluster], tmp_path: Path
) -> None:
    install(wheel, tmp_path / 'env')
    cluster = new_cluster()
    work = tmp_path / 'work'
    cluster.data = work / '.kubeling'
    work.mkdir()
    path = f'{tmp_path / "env" / "bin"}:{os.defpath}'
    cluster.settings = {'PATH': path, 'KUBECONFIG': '', 'XDG_DATA_HOME': str(tmp_path), **USUAL_PODS}

    def typed(command: str) -> str:
        return cluster.run('sh', '-c', f'cd {shlex.quote(str(work))}\n{command}').stdout

    assert typed('kctl help install').startswith('# Installation\n')
    assert typed('kctl help changelog').startswith('# Change')
    assert '| `--pods` |' in typed('kctl help flags')
    [test] = blocks((ROOT / 'README.md').read_text(), 'python')
    (work / 'test_web.py').write_text(test)
    assert ' 1 passed' in typed('python -m pytest')
    replay((DOCS / 'start/first-cluster.md').read_text().partition('\n## ')[2], typed)
    assert not cluster.data.exists()
    assert len(copies(tmp_path)) == 1
