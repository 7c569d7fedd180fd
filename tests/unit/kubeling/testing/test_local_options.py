"""The options with which `local_cluster` starts a cluster."""

from unittest.mock import Mock

import pytest

from kubeling.testing import local


@pytest.mark.parametrize(('control_plane', 'is_chosen'), [('kubeling', True), ('upstream', False)])
def test_upstreams_control_plane_keeps_its_own_network_and_release(monkeypatch, control_plane, is_chosen):
    run = Mock(side_effect=InterruptedError)
    monkeypatch.setattr(local, 'default_network', lambda: 'private')
    monkeypatch.setattr(local, '_USUAL', {'kubernetes-version': '1.34'})
    monkeypatch.setattr(local.LocalCluster, '_run', run)
    with pytest.raises(InterruptedError), local.local_cluster(control_plane=control_plane):
        pytest.fail('the cluster has started')
    words = run.call_args.args[0]
    assert {'--pod-network=private', '--kubernetes-version=1.34'} & {*words} == (
        {'--pod-network=private', '--kubernetes-version=1.34'} if is_chosen else set()
    )
