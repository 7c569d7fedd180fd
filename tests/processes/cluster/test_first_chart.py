"""The commands of the tutorial on charts, and the first ones of the pages on networking, typed in turn."""

import re

import pytest

from tests.lab.localcluster import USUAL_PODS
from tests.support.manual.session import configure, typed
from tests.support.manual.shell import replay
from tests.support.paths import ROOT

pytestmark = [pytest.mark.needs('curl', 'helm', 'nginx'), pytest.mark.repetition('is_online')]


@pytest.fixture(params=[True, False], ids=['online', 'offline'])
def is_online(request):
    return request.param


@pytest.fixture
def cluster(new_cluster, registry, is_online):
    made = new_cluster()
    made.data = made.data.with_name('.kubeling')
    made.settings |= USUAL_PODS
    if is_online:
        made.settings |= registry.as_mirror({'nginx:1.16.0': 'nginx'})
    configure(made, {'stores': 1})
    return made


def test_the_first_chart_is_installed_reached_and_removed(cluster):
    page = (ROOT / 'docs/start/first-chart.md').read_text().replace('8080', str(cluster.port_base + 90))
    replay(page, lambda command: typed(cluster, command))


@pytest.mark.parametrize('is_online', [False])  # the page shows the title of nginx's own page
def test_a_service_has_a_url_and_a_name(cluster):
    cluster.up()
    page = (ROOT / 'docs/run/networking.md').read_text().partition('\n## ')[0]
    replay(re.sub(r'127\.192\.0\.2', '…', page), lambda command: typed(cluster, command))
