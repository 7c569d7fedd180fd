"""A node's directory that an earlier release has made in a team's folder."""

import os

import pytest

from knode.migrations import drop_inherited
from knode.node.linux.inheritance import pass_nothing_on, passes_on
from tests.support.knode.team_folder import share_with_team


@pytest.mark.needs('root')
def test_the_agents_directories_lose_what_they_inherited_while_volumes_and_the_users_folders_keep_it(tmp_path):
    node = share_with_team(tmp_path) / 'node-1'
    pod = node / 'pods' / 'u1'
    own = [node, node / 'pods', pod, pod / 'volumes', pod / 'containers', pod / 'containers' / 'c']
    others = [pod / 'volumes' / 'v', tmp_path / 'linked']
    for directory in (*own, *others):
        directory.mkdir()
    (node / 'memory').symlink_to(tmp_path / 'linked')
    drop_inherited(node)
    pass_nothing_on(node)
    assert [directory for directory in (*own, *others, tmp_path) if passes_on(directory)] == [*others, tmp_path]
    assert {directory.stat().st_gid for directory in own} == {os.getegid()}
