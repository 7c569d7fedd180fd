"""The variable that chooses the pod network of a user's new clusters."""

import pytest

from kctl.verbs.lib.settings import user_defaults
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.model import POD_NETWORK_VARIABLE
from kubeling.cluster.settings.overrides import override


@pytest.mark.parametrize('network', ['private', 'loopback'])
def test_the_variable_chooses_the_pod_network(monkeypatch, network):
    monkeypatch.setenv(POD_NETWORK_VARIABLE, network)
    assert user_defaults() == override(pod_network=network)


def test_an_unknown_pod_network_is_refused(monkeypatch):
    monkeypatch.setenv(POD_NETWORK_VARIABLE, 'bridge')
    with pytest.raises(ClusterError, match="must be private or loopback, not 'bridge'"):
        user_defaults()
