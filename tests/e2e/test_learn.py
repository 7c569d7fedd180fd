"""The experiments of docs/learn.md, typed as the page shows them, on one cluster."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator

import pytest

from tests.e2e.conftest import ROOT, LocalCluster
from tests.manual.shell import replay

pytestmark = [pytest.mark.e2e, pytest.mark.needs('minutes')]
EXPERIMENTS = (ROOT / 'docs' / 'learn.md').read_text().split('\n## ')[1:]


@pytest.fixture(scope='module')
def playground(tmp_path_factory: pytest.TempPathFactory, port_bases: Iterator[int]) -> Iterator[LocalCluster]:
    cluster = LocalCluster(tmp_path_factory.mktemp('learn') / '.kubeling', next(port_bases))
    cluster.settings['PYTHONPATH'] = str(ROOT)
    cluster.up()
    yield cluster
    cluster.down()


def typed(cluster: LocalCluster, command: str) -> str:
    """The output of a command that is typed beside the data directory."""
    python, kubectl, folder = (shlex.quote(str(p)) for p in (sys.executable, cluster.kubectl_path, cluster.data.parent))
    prelude = f'kctl() {{ {python} -m kctl "$@"; }}; kubectl() {{ {kubectl} "$@"; }}; cd {folder}'
    return cluster.run('bash', '-c', f'{prelude}\n{command}').stdout


@pytest.mark.parametrize('text', EXPERIMENTS, ids=lambda text: text.partition('\n')[0])
def test_an_experiment_prints_what_the_page_shows(playground: LocalCluster, text: str) -> None:
    replay(text, lambda command: typed(playground, command))
