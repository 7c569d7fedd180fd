"""The removal of a machine names the claims whose hand-made volumes stay on it."""

import contextlib
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from kcore.env import Env
from kubeling.cluster.machines import removal
from kubeling.cluster.machines.roster import Roster
from tests.support.kubeling.cluster.archives.hand_made import node, volume

pytestmark = pytest.mark.kubeling(controllers=())


async def test_a_claim_without_node_affinity_is_named_if_the_machine_holds_its_data(cluster, monkeypatch, capsys):
    for name, holder in (('held', 'there/node-1'), ('stays', 'here/node-1')):
        made = volume(name, '/data', holder)
        del made['metadata']['uid']
        made['spec'] |= {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Mi'}}
        await cluster.client.create(removal.PERSISTENTVOLUMES, made)
        await cluster.client.patch(removal.PERSISTENTVOLUMES, name, {'status': made['status']}, subresource='status')
    roster = Roster(epoch=1, name='c', port_base=6440, authority='', keys='')
    nodes = {'km1': node('km1'), 'km2': node('km2', 'there')}
    found = SimpleNamespace(roster=roster, nodes=nodes, rivals=(), apis=set())
    monkeypatch.setattr(removal.overview, 'gather', AsyncMock(return_value=found))
    for name in ('_check', 'load', 'replace', 'agent_of'):
        monkeypatch.setattr(removal, name, Mock())
    monkeypatch.setattr(removal, 'change', AsyncMock())
    monkeypatch.setattr(removal, 'Client', lambda *_, **__: contextlib.nullcontext(cluster.client))
    await removal.remove(Mock(api_urls=list), 'km2', Env.real(), force=True, timeout_s=1)
    said = ''.join(capsys.readouterr())
    assert 'stay on km2, so their pods cannot start: default/held.' in said
    assert 'A hand-made volume comes back only with the whole cluster' in said
