"""Which links of a cluster a fault hits, and which faults would hit none."""

from pathlib import Path

import pytest

from kubeling.cluster.directory.fault_links import of_single_links, require_links
from kubeling.cluster.directory.faults import Fault, components_in
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

TERMINALS = {'stores': 3, 'apis': 3, 'managers': 3, 'nodes': 3}
PROCESSES = {'apis': 2, 'shared_api_port': True}


def layout_with(settings):
    return Layout(Path('cluster'), ClusterSettings(**settings))


@pytest.mark.parametrize(
    ('victim', 'peer', 'hit', 'whom'),
    [
        ('store-1', '', 'store-2 store-3', 'its peers'),
        ('store-1', 'clients', 'api-1 api-2 api-3', 'its clients'),
        ('store-1', 'api-2', 'api-2', 'api-2'),
        ('api-1', '', 'store-1 store-2 store-3', 'the store'),
        ('api-1', 'clients', 'manager-1 manager-2 manager-3 node-1 node-2 node-3', 'its clients'),
        ('api-1', 'node-2', 'node-2', 'node-2'),
        ('node-1', '', 'api-1 api-2 api-3', 'the API servers'),
        ('manager-2', '', 'api-1 api-2 api-3', 'the API servers'),
    ],
)
def test_a_cut_hits_the_links_that_its_description_names(victim, peer, hit, whom):
    fault = Fault('cut', victim, peer)
    layout = layout_with(TERMINALS)
    require_links(fault, layout)
    assert [one.peer for one in of_single_links([fault, Fault('freeze', victim)], layout)] == hit.split()
    assert str(fault) == f'{victim} is cut off from {whom}'


@pytest.mark.parametrize(
    ('settings', 'victim', 'peer', 'why'),
    [
        (TERMINALS, 'server-1', '', 'can be frozen or killed'),
        ({'registry': True}, 'registry-1', '', 'can be frozen or killed'),
        (TERMINALS, 'api-1', 'api-1', 'no link to itself'),
        (TERMINALS, 'node-1', 'node-2', 'node-1 has no link to node-2'),
        (TERMINALS, 'node-1', 'clients', 'node-1 has no clients'),
        ({'stores': 1}, 'store-1', '', 'add --peer clients'),
        ({'stores': 0, 'storage': 'etcd://127.0.0.1:1'}, 'api-1', '', 'external store'),
        ({'control_plane': 'upstream'}, 'node-1', '', "upstream's control plane"),
        (PROCESSES, 'api-1', 'clients', 'share a port'),
        (PROCESSES, 'node-1', 'api-2', 'share a port'),
    ],
)
def test_a_cut_that_would_not_do_what_it_says_is_refused(settings, victim, peer, why):
    with pytest.raises(ClusterError, match=why):
        require_links(Fault('cut', victim, peer), layout_with(settings))


@pytest.mark.parametrize(
    ('victim', 'peer', 'hit'),
    [('api-2', '', 'store-1'), ('store-1', 'api-2', 'api-2'), ('node-1', '', 'api-1 api-2')],
)
def test_processes_that_share_a_port_have_their_own_links_to_the_store(victim, peer, hit):
    fault = Fault('cut', victim, peer)
    layout = layout_with(PROCESSES | {'stores': 1})
    require_links(fault, layout)
    assert [one.peer for one in of_single_links([fault], layout)] == hit.split()


def test_a_terminal_stands_for_its_components_only_in_a_cluster_of_terminals():
    found = components_in(['server-2', 'api-1'], layout_with(TERMINALS))
    assert found == {'store-2', 'api-2', 'manager-2', 'node-2', 'api-1'}
    assert components_in(['server-1'], layout_with({})) == {'server-1'}
