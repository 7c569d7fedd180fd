"""The commands of docs/run/devices.md, typed in turn."""

from tests.support.manual.session import configure, typed
from tests.support.manual.shell import replay
from tests.support.paths import ROOT


def test_the_page_on_devices_prints_what_it_shows(new_cluster) -> None:
    cluster = new_cluster()
    cluster.data = cluster.data.with_name('.kubeling')
    configure(cluster, {'stores': 1, 'image-sources': 'catalogue'})
    (cluster.data.parent / 'examples').symlink_to(ROOT / 'examples')
    replay((ROOT / 'docs/run/devices.md').read_text(), lambda command: typed(cluster, command))
