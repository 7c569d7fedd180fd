"""The package, as `pip install` gives it: built, installed without the checkout, and used for a cluster."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import venv
from collections.abc import Callable, Iterator
from importlib.metadata import distribution
from pathlib import Path
from zipfile import ZipFile

import pytest
from packaging.requirements import Requirement

from kcore import __version__
from tests.e2e.conftest import PACKAGED, ROOT, LocalCluster

pytestmark = [pytest.mark.e2e, pytest.mark.needs('minutes')]
BUILD = 'import sys; from setuptools import build_meta; getattr(build_meta, sys.argv[1])(sys.argv[2])'


def build(source: Path, kind: str, into: Path) -> Path:
    """The file that `pip` or `build` would make of a source tree."""
    into.mkdir(exist_ok=True)
    argv = [sys.executable, '-c', BUILD, f'build_{kind}', str(into)]
    done = subprocess.run(argv, cwd=source, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return next(into.iterdir())


def needed(requirement: str, seen: set[str]) -> Iterator[str]:
    """The distributions that an installer would fetch."""
    wanted = Requirement(requirement)
    if wanted.name in seen or (wanted.marker is not None and not wanted.marker.evaluate({'extra': ''})):
        return
    seen.add(wanted.name)
    yield wanted.name
    for further in distribution(wanted.name).requires or ():
        yield from needed(further, seen)


def provide(site: Path, requirements: list[str]) -> None:
    """Install by links what the package asks for, and nothing else of this environment."""
    seen: set[str] = set()
    for name in (n for r in requirements for n in needed(r, seen)):
        for file in distribution(name).files or ():
            top = Path(str(file)).parts[0]
            if top not in ('..', '__pycache__') and not (site / top).exists():
                (site / top).symlink_to(distribution(name).locate_file(top))


@pytest.fixture(scope='module')
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel, built from the source distribution, which shows that this is complete."""
    folder = tmp_path_factory.mktemp('package')
    for name in PACKAGED:
        shutil.copytree(ROOT / name, folder / 'source' / name, ignore=shutil.ignore_patterns('__pycache__'))
    for name in ('pyproject.toml', 'README.md', 'LICENSE'):
        shutil.copy(ROOT / name, folder / 'source')
    (folder / 'unpacked').mkdir()
    subprocess.run(
        ['tar', '-xf', build(folder / 'source', 'sdist', folder / 'sdist'), '-C', folder / 'unpacked'], check=True
    )
    return build(next((folder / 'unpacked').iterdir()), 'wheel', folder / 'wheel')


def test_the_package_has_the_licence_the_example_and_its_version(wheel: Path) -> None:
    names = ZipFile(wheel).namelist()
    assert 'kctl/examples/hello.yaml' in names
    assert {f.relative_to(ROOT).as_posix() for f in (ROOT / 'kapi/ui/static').rglob('*.*')} <= set(names)
    assert any(name.endswith('licenses/LICENSE') for name in names)
    assert f'-{__version__}-' in wheel.name
    assert not [name for name in names if name.startswith(('tests', 'scripts', 'bench'))]


def test_an_installed_package_starts_a_cluster_with_the_example(
    wheel: Path, new_cluster: Callable[[], LocalCluster], tmp_path: Path
) -> None:
    venv.create(tmp_path / 'env', with_pip=False, symlinks=True)
    python = tmp_path / 'env' / 'bin' / 'python'
    pip = [sys.executable, '-m', 'pip', '--python', str(python), '--disable-pip-version-check']
    subprocess.run([*pip, 'install', '--quiet', '--no-deps', '--no-index', str(wheel)], check=True)
    site = next((tmp_path / 'env').glob('lib/python*/site-packages'))
    metadata = next(site.glob('kubeling-*.dist-info')) / 'METADATA'
    wanted = [line.partition(': ')[2] for line in metadata.read_text().splitlines() if line.startswith('Requires-Dist')]
    provide(site, wanted)

    cluster = new_cluster()
    where = ('--data-dir', str(cluster.data))
    flags = ('--port-base', str(cluster.port_base), '--stores', '1', '--nodes', '1', '--example', 'hello')
    kctl = str(python.with_name('kctl'))
    up = subprocess.run(
        [kctl, 'cluster', 'up', *where, *flags], cwd=tmp_path, env={**cluster.environment, 'PATH': os.defpath},
        capture_output=True, text=True, check=False, timeout=120,
    )  # fmt: skip
    assert up.returncode == 0, up.stderr
    assert '✓ example hello Available' in up.stderr
    assert f'{kctl.removeprefix(f"{tmp_path}/")} cluster down' in up.stderr
    subprocess.run([kctl, 'cluster', 'delete', '--yes', *where], check=True, timeout=60, cwd=tmp_path)
    assert not cluster.data.exists()
