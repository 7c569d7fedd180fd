"""An agent's port for other members of a federation, dialled by agents that this test plays."""

import asyncio
import contextlib
import socket
from types import SimpleNamespace

import pytest

from kclient.informer import Informer
from kclient.kubeconfig import ClientConfig
from kclient.reflector import Begin, Commit, Delete, Put
from kcore.contracts import clusterset
from kcore.contracts.clusterset import Agent, AgentRoster, with_prefix
from kcore.env import Env
from kcore.meta.gvk import ENDPOINTSLICES
from kcore.network.tls import Identity
from kcore.tasks import start_detached, stop
from knode.network.mesh.clusterset import ClusterSet
from knode.network.mesh.frames import HEAD, Kind, Open
from knode.network.proxy.dial import Dial
from knode.network.proxy.model import Backend
from knode.network.proxy.ports import Ports
from knode.network.proxy.proxier import SERVICE_INDEX, service_of
from knode.network.proxy.work import Work
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.support.knode.network.mesh.addresses import CLIENT, FAR, POD
from tests.support.testing.objects import obj

ENV = Env.real()
RANGES = dict(zip(('own', 'b', 'c'), clusterset.MAPPED_PREFIXES, strict=False))


def piece(name, namespace='d', *, port=0, **metadata):
    metadata |= {'namespace': namespace, 'resourceVersion': '1'}
    endpoints = [{'addresses': [POD], 'nodeName': 'n'}]
    return obj(
        'EndpointSlice', name, metadata=metadata, addressType='IPv4', endpoints=endpoints, ports=[{'port': port}]
    )


class Exporter:
    def __init__(self, folder, stack):
        self.folder = folder
        self.stack = stack
        self.pod, self.hidden = (stack.enter_context(socket.create_server((POD, 0))) for _ in range(2))
        self.port = self.pod.getsockname()[1]
        self.address = str(FAR[1]), self.port
        # The agent dials the other members again and again. This port refuses it, so no handshake outlives a test.
        self.absent = stack.enter_context(socket.socket())
        self.absent.bind((self.address[0], 0))
        self.slices = Informer(None, ENDPOINTSLICES, indexers={SERVICE_INDEX: service_of})
        marks = {'labels': {clusterset.SERVICE_LABEL: 's'}, 'annotations': {clusterset.EXPORTED_ANNOTATION: 'true'}}
        pieces = [piece('live', port=self.port, labels={'kubernetes.io/service-name': 's'})]
        pieces += [piece('exported', port=self.port, **marks), self.roster('tenant', 'd'), *map(self.roster, RANGES)]
        self.slices.apply([Begin(), *map(Put, pieces), Commit('1')])

    def pair(self, member, user='system:node:n', serves=()):
        (self.folder / member).mkdir(exist_ok=True)
        return Authority(self.folder / member, ENV).ensure(Leaf(user, user, ('system:nodes',), serves))

    def roster(self, member, namespace='kube-system', **revoked):
        self.pair(member)
        address = self.address if member == 'own' else self.absent.getsockname()
        authority = (self.folder / member / 'ca.crt').read_text()
        agents = (Agent('n', str(FAR), *address),)
        roster = AgentRoster(
            member, RANGES.get(member, clusterset.MAPPED_PREFIXES[9]), authority, agents, member == 'own', revoked
        )
        return piece(member, namespace, annotations={clusterset.ROSTER_ANNOTATION: roster.encode()})

    async def opens(self, member, user='system:node:n', *, server=None, client=CLIENT):
        tls = Identity(ENV, self.pair(member, user), [self.folder / 'own/ca.crt']).client()
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            self.reader, writer = await asyncio.open_connection(*self.address, ssl=tls)
            self.stack.callback(lambda: writer.transport.abort())  # noqa: PLW0108 — it keeps the writer alive
            request = Open(False, server or (with_prefix(POD, RANGES['own']), self.port), client).encode()
            writer.write(HEAD.pack(Kind.OPEN, 1, len(request)) + request)
            while True:
                kind, stream, length = HEAD.unpack(await self.reader.readexactly(HEAD.size))
                await self.reader.readexactly(length)
                if stream:
                    return kind == Kind.OPENED
        return False


@pytest.fixture
async def exporter(tmp_path):
    with contextlib.ExitStack() as stack:
        made = Exporter(tmp_path, stack)
        work = Work(ENV, lambda: 24)
        cert, key = made.pair('own', 'server', made.address[:1])
        agent = ClusterSet(
            SimpleNamespace(name='n', tls_cert=cert, tls_key=key),
            SimpleNamespace(env=ENV, config=ClientConfig(())),
            made.address,
            slices=made.slices,
            is_pod=POD.__eq__,
            warn=lambda *event: None,
        )
        task = start_detached('agent', agent.run(Ports(work, lambda *why: None), work))
        await agent.dialled.wait()
        yield made
        await stop(task)


async def test_a_client_gets_an_address_of_the_member_that_signed_its_nodes_certificate(exporter):
    for member, claimed, seen in (
        ('b', CLIENT, with_prefix(CLIENT, RANGES['b'])),
        ('c', CLIENT, with_prefix(CLIENT, RANGES['c'])),
        ('c', with_prefix(CLIENT, RANGES['b']), f'{RANGES["c"]}0.1'),
    ):
        assert await exporter.opens(member, client=claimed)
        sock, address = exporter.pod.accept()
        sock.close()
        assert address[0] == seen


async def test_other_certificates_and_other_endpoints_are_refused(exporter):
    for member, user in (('tenant', 'system:node:n'), ('b', 'system:node:removed'), ('b', 'n')):
        assert not await exporter.opens(member, user)
    for server in ((POD, exporter.port), (with_prefix(POD, RANGES['own']), exporter.hidden.getsockname()[1])):
        assert not await exporter.opens('b', server=server)


@pytest.mark.parametrize('key', ['d/live', 'd/exported', 'kube-system/b'])
async def test_access_ends_with_the_endpoint_the_export_or_the_membership(exporter, key):
    assert await exporter.opens('b')
    exporter.slices.apply([Delete(exporter.slices.store.get(key))])
    if key == 'kube-system/b':
        with contextlib.suppress(ConnectionResetError):
            assert await exporter.reader.read() == b''
    assert not await exporter.opens('b')


async def test_a_removed_machine_is_cut_off_although_another_has_its_name(exporter):
    assert await exporter.opens('b')
    exporter.slices.apply([Put(exporter.roster('b', **{'node.n': '2999-01-01T00:00:00Z'}))])
    with contextlib.suppress(ConnectionResetError):
        assert await exporter.reader.read() == b''
    assert not await exporter.opens('b')
    assert await exporter.opens('c')
    exporter.slices.apply([Put(exporter.roster('b', **{'node.n': '2001-01-01T00:00:00Z'}))])
    assert await exporter.opens('b')


async def test_a_mapped_address_is_never_dialled_on_this_machine():
    with socket.create_server((with_prefix(POD, RANGES['b']), 0)) as local:
        done = asyncio.Future()
        Dial(CLIENT, [Backend(*local.getsockname())], Work(ENV, lambda: 24), lambda sink, _: done.set_result(sink), 5)
        assert await done is None
