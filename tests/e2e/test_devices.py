"""The commands of docs/devices.md, typed in turn."""

from __future__ import annotations

import pytest

from tests.e2e.conftest import ROOT
from tests.e2e.test_learn import typed
from tests.manual.shell import replay


@pytest.mark.e2e
@pytest.mark.needs('minutes')
def test_the_page_on_devices_prints_what_it_shows(new_cluster) -> None:
    cluster = new_cluster()
    cluster.data = cluster.data.with_name('.kubeling')
    cluster.data.mkdir()
    (cluster.data / 'kubeling.yaml').write_text(
        f'{{port-base: {cluster.port_base}, stores: 1, image-sources: catalogue}}'
    )
    (cluster.data.parent / 'examples').symlink_to(ROOT / 'examples')
    replay((ROOT / 'docs' / 'devices.md').read_text(), lambda command: typed(cluster, command))
