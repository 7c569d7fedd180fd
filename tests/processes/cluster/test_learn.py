"""The experiments of docs/develop/learn.md, typed as the page shows them, on one cluster."""

from collections.abc import Iterator

import pytest

from tests.support.clusters import LocalCluster
from tests.support.manual.session import typed
from tests.support.manual.shell import replay
from tests.support.paths import ROOT

EXPERIMENTS = (ROOT / 'docs/develop/learn.md').read_text().split('\n## ')[1:]


@pytest.fixture(scope='module')
def playground(tmp_path_factory: pytest.TempPathFactory, port_bases: Iterator[int]) -> Iterator[LocalCluster]:
    cluster = LocalCluster(tmp_path_factory.mktemp('learn') / '.kubeling', next(port_bases))
    cluster.settings['PYTHONPATH'] = str(ROOT)
    cluster.up()
    yield cluster
    cluster.down()


@pytest.mark.parametrize('text', EXPERIMENTS, ids=lambda text: text.partition('\n')[0])
def test_an_experiment_prints_what_the_page_shows(playground: LocalCluster, text: str) -> None:
    replay(text, lambda command: typed(playground, command))
