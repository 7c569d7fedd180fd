"""`Cluster.kubectl` on a machine that has only `kctl`."""

import pytest

from kubeling.testing import Cluster, CommandFailed, UsageError


def test_what_kctl_lacks_cannot_be_taken_for_a_denied_permission(monkeypatch, tmp_path):
    monkeypatch.setenv('PATH', str(tmp_path))
    with Cluster(nodes=0, controllers=[]) as cluster:
        with pytest.raises(UsageError, match='Install kubectl'):
            cluster.kubectl('auth', 'reconcile', '-f', '-')
        assert cluster.kubectl('auth', 'can-i', 'list', 'pods') == 'yes\n'
        with pytest.raises(CommandFailed):
            cluster.kubectl('auth', 'can-i', 'list', 'pods', '--as=ann')
        with pytest.raises(CommandFailed, match='NotFound'):
            cluster.kubectl('get', 'pod', 'nosuch')
