"""The connections that a node refuses or cuts because their machine was removed."""

import asyncio
from datetime import UTC, datetime
from unittest import mock

from kclient.informer import Informer
from kclient.reflector import Put
from kcore.contracts import revocation
from kcore.meta.gvk import CONFIGMAPS
from knode.node.revoked import Revocations

REMOVED = {
    'metadata': {'name': revocation.CONFIGMAP, 'namespace': 'kube-system', 'resourceVersion': '1'},
    'data': revocation.entries('gone', '', datetime(2026, 6, 1, tzinfo=UTC)),
}


def connection(node, issued='Jan'):
    certificate = {'subject': [[('commonName', f'system:node:{node}')]], 'notBefore': f'{issued}  1 00:00:00 2026 GMT'}
    return mock.Mock(get_extra_info={'peercert': certificate}.get)


async def test_only_certificates_from_before_a_machines_removal_are_refused(env):
    listed = Informer(mock.Mock(env=env), CONFIGMAPS)
    revocations = Revocations(listed)
    assert not revocations.refuses(connection('gone'))
    listed.apply([Put(REMOVED)])
    assert revocations.refuses(connection('gone'))
    without_certificate = mock.Mock(get_extra_info={}.get)
    others = connection('gone', issued='Jul'), connection('other'), without_certificate, None
    assert [revocations.refuses(other) for other in others] == [False] * 4
    assert not Revocations().refuses(connection('gone'))


async def test_a_removal_cuts_the_connections_that_its_machine_still_has(env):
    listed = Informer(mock.Mock(env=env), CONFIGMAPS)
    revocations = Revocations(listed)
    ended, revoked, other = connections = connection('gone'), connection('gone'), connection('other')
    with revocations.guarding(ended):
        pass
    with revocations.guarding(revoked), revocations.guarding(other):
        listed.apply([Put(REMOVED)])
    assert [one.abort.call_count for one in connections] == [0, 1, 0]


async def test_callers_wait_for_the_list_of_removed_machines(monkeypatch):
    monkeypatch.setattr('knode.node.revoked.PATIENCE_S', None)
    arrived = asyncio.Event()
    asking = asyncio.Event()

    async def synced():
        asking.set()
        await arrived.wait()

    waiting = asyncio.ensure_future(Revocations(mock.Mock(synced=synced)).known())
    await asyncio.wait([waiting, asyncio.ensure_future(asking.wait())], return_when=asyncio.FIRST_COMPLETED)
    assert not waiting.done()
    arrived.set()
    await waiting


async def test_after_one_wait_in_vain_no_caller_waits_for_the_list_again(monkeypatch):
    monkeypatch.setattr('knode.node.revoked.PATIENCE_S', 0)
    never = mock.Mock(side_effect=asyncio.get_running_loop().create_future)
    revocations = Revocations(mock.Mock(synced=never))
    await revocations.known()
    await revocations.known()
    assert never.call_count == 1
