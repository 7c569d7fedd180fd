"""This tree's version as other programs read it."""

import re

from kcore import __version__
from kubeling.cluster.machines.versions import Release, obstacle
from tests.support.releases import LAST


def test_servers_of_the_last_release_can_be_upgraded_one_by_one_and_then_its_agents() -> None:
    old_server = Release('km1', LAST, server=True)
    new_server = Release('km2', __version__, server=True)
    assert obstacle(new_server, [old_server, Release('km3', LAST, server=False)]) == ''
    assert obstacle(old_server, [new_server]) == ''
    assert obstacle(Release('km3', __version__, server=False), [new_server]) == ''


def test_the_version_can_end_the_semantic_version_of_a_kubelet() -> None:
    for identifier in __version__.split('.'):
        assert re.fullmatch(r'0|[1-9]\d*|\d*[A-Za-z-][0-9A-Za-z-]*', identifier)
