"""What the members of a federation get for an exported Service, and by which route they reach it."""

import asyncio
from collections import defaultdict
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from kclient.store import Store
from kcontrol.federation.hub import Hub
from kcontrol.federation.imports import ROSTERS, Imports
from kcontrol.federation.model import Ref
from kcore.contracts.clusterset import CLUSTERSET_ADDRESS_ANNOTATION, ROSTER_ANNOTATION, SOURCE_LABEL, AgentRoster
from kcore.contracts.federation import EXPORTS, IMPORTS
from kcore.contracts.private import MACHINE_ANNOTATION
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, ENDPOINTSLICES, NAMESPACES, NODES, SERVICES
from kcore.meta.objects import labels_of

HTTP = {'name': 'http', 'protocol': 'TCP', 'port': 80}
WEB = {'name': 'web', 'namespace': 'shop'}


def readiness(ready):
    return {'conditions': [{'type': 'Ready', 'status': str(ready)}]}


class Member:
    """A member whose copies are at once as the hub wants them. It has the namespace `shop`."""

    def __init__(self, name):
        self.name = name
        self.record = {'metadata': {'name': name}, 'status': readiness(True)}
        self.own = defaultdict(list, {NAMESPACES: [{'metadata': {'name': 'shop'}}]})
        self.copies = {}
        self.errors = {}
        self.conditions = {}
        self.answers = asyncio.Event()
        self.answers.set()
        self.client = SimpleNamespace(within=lambda seconds: self)

    def watch(self, resource, fields=''):
        return informer_of(self.own[resource])

    def labelled(self, resource):
        return informer_of(self.of_kind(resource))

    def of_kind(self, resource):
        return [copy for ref, copy in self.copies.items() if ref.resource == resource]

    def copy(self, ref):
        return self.copies.get(ref)

    def want(self, ref, obj):
        self.copies.pop(ref, None)
        if obj is not None:
            self.copies[ref] = obj

    async def update(self, resource, obj, subresource):
        self.conditions = {c['type']: c['reason'] for c in obj['status']['conditions']}

    def export(self, created='2026', status=None, ready=True, **spec):
        """Export the Service `web`, which has one pod on the node `n1`."""
        self.own[EXPORTS] = [{'metadata': WEB | {'creationTimestamp': created}}]
        self.own[SERVICES] = [{'metadata': WEB, 'spec': {'ports': [HTTP], **spec}, 'status': status or {}}]
        endpoint = {'addresses': ['127.64.0.2'], 'nodeName': 'n1', 'conditions': {'ready': ready}}
        metadata = WEB | {'labels': {'kubernetes.io/service-name': 'web'}}
        piece = {'metadata': metadata, 'addressType': 'IPv4', 'ports': [HTTP | {'port': 8080}], 'endpoints': [endpoint]}
        self.own[ENDPOINTSLICES] = [piece, piece | {'metadata': metadata | {'name': 'v6'}, 'addressType': 'IPv6'}]

    def run_agent(self, mapped):
        metadata = {'name': 'n1', 'annotations': {CLUSTERSET_ADDRESS_ANNOTATION: '127.0.0.1:7000'}}
        self.own[NODES] = [{'metadata': metadata, 'spec': {'podCIDR': '127.64.0.0/24'}}]
        self.own[CONFIGMAPS] = [
            {'metadata': {'name': 'kube-root-ca.crt', 'namespace': 'kube-system'}, 'data': {'ca.crt': 'PEM'}}
        ]
        self.record['status']['mappedCIDR'] = mapped

    def reaches(self, source):
        """The ready endpoints that this member has for the Service of another."""
        pieces = (s for s in self.of_kind(ENDPOINTSLICES) if labels_of(s)[SOURCE_LABEL] == source)
        endpoints = ((s, e) for s in pieces for e in s['endpoints'] if e['conditions']['ready'])
        return [f'{e["addresses"][0]}:{port["port"]}' for s, e in endpoints for port in s['ports']]

    def rosters(self):
        notes = (s['metadata']['annotations'].get(ROSTER_ANNOTATION) for s in self.of_kind(ENDPOINTSLICES))
        return {roster.member: roster.own for roster in map(AgentRoster.decode, filter(None, notes))}


def informer_of(objects):
    store = Store({})
    for obj in objects:
        store.put(obj)
    return SimpleNamespace(has_synced=True, store=store)


@pytest.fixture
async def hub():
    members = {name: Member(name) for name in 'abc'}
    c = SimpleNamespace(
        env=Env.real(),
        now=lambda: datetime(2026, 1, 1, tzinfo=UTC),
        list=lambda _: [m.record for m in members.values()],
    )
    imports = Imports(Hub(c, members))

    async def settle():
        await imports.reconcile('shop/web')
        await imports.reconcile(ROSTERS)

    yield SimpleNamespace(settle=settle, **members)
    imports.queue.close()


async def test_members_with_agents_reach_pods_by_mapped_addresses_and_only_they_get_rosters(hub):
    hub.a.run_agent('127.224.0.0/16')
    hub.b.run_agent('127.225.0.0/16')
    await hub.settle()
    assert hub.a.rosters() == {}  # nothing is exported yet
    hub.a.export()
    await hub.settle()
    assert [m.reaches('a') for m in (hub.a, hub.b, hub.c)] == [['127.64.0.2:8080'], ['127.224.0.2:8080'], []]
    assert [m.rosters() for m in (hub.a, hub.b, hub.c)] == [{'a': True, 'b': False}, {'a': False, 'b': True}, {}]
    assert hub.a.conditions == {'Valid': 'Valid', 'Ready': 'Failed', 'Conflict': 'NoConflicts'}  # c has no route


async def test_a_roster_has_its_members_list_of_removed_machines(hub):
    hub.a.run_agent('127.224.0.0/16')
    hub.a.export()
    removed = {'node.n1': '2026-01-01T00:00:00Z'}
    hub.a.own[CONFIGMAPS].append(
        {'metadata': {'name': 'kubeling-revoked', 'namespace': 'kube-system'}, 'data': removed}
    )
    await hub.settle()
    piece = hub.a.copies[Ref(ENDPOINTSLICES, 'kube-system', 'clusterset-a')]
    assert AgentRoster.decode(piece['metadata']['annotations'][ROSTER_ANNOTATION]).revoked == removed


async def test_imports_outlast_an_exporter_that_is_not_ready_but_not_the_export(hub):
    hub.a.run_agent('127.224.0.0/16')
    hub.b.run_agent('127.225.0.0/16')
    hub.a.export()
    await hub.settle()
    imported = dict(hub.b.copies)
    hub.a.record['status'] |= readiness(False)
    await hub.settle()
    assert hub.b.copies == imported
    hub.a.record['status'] |= readiness(True)
    hub.a.own[EXPORTS] = []
    await hub.settle()
    assert hub.b.copies == {}


async def test_only_a_member_that_stays_and_has_the_namespace_imports(hub):
    hub.a.export()
    await hub.settle()
    assert Ref(IMPORTS, 'shop', 'web') in hub.b.copies.keys() & hub.c.copies.keys()
    hub.b.record['metadata']['deletionTimestamp'] = hub.a.own[NAMESPACES][0]['metadata']['deletionTimestamp'] = '2026'
    hub.c.own[NAMESPACES] = []
    await hub.settle()
    assert [m.copies for m in (hub.a, hub.b, hub.c)] == [{}, {}, {}]


def node(name, address, kind='InternalIP', ready=True, **annotations):
    status = {'addresses': [{'type': kind, 'address': address}], **readiness(ready)}
    return {'metadata': {'name': name, 'annotations': annotations}, 'status': status}


TWO = [node('n1', '192.0.2.1'), node('n2', '192.0.2.2')]
PRIVATE = {MACHINE_ANNOTATION: '192.0.2.9'}


@pytest.mark.parametrize(
    ('nodes', 'service', 'endpoints'),
    [
        (TWO, {}, ['192.0.2.1:30080', '192.0.2.2:30080']),
        (TWO, {'externalTrafficPolicy': 'Local'}, ['192.0.2.1:30080']),
        (TWO, {'ready': False}, []),
        (TWO, {'ports': [HTTP]}, None),
        (TWO, {'status': {'loadBalancer': {'ingress': [{'ip': '192.0.2.7'}]}}}, ['192.0.2.7:80']),
        (
            TWO[:1],
            {'status': {'loadBalancer': {'ingress': [{'ip': '127.0.0.7'}, {'hostname': 'lb'}]}}},
            ['192.0.2.1:30080'],
        ),
        ([node('n1', '192.0.2.1', ready=False)], {}, []),
        ([node('n1', '192.0.2.1', 'ExternalIP', **PRIVATE)], {}, ['192.0.2.1:30080']),
        ([node('n1', '192.0.2.1', **PRIVATE)], {}, None),
        *(([node('n1', address)], {}, None) for address in ('127.0.0.1', '169.254.0.1', '0.0.0.0', '224.0.0.1')),
    ],
)
async def test_without_agents_a_service_is_reached_at_its_load_balancer_or_else_its_node_ports(
    hub, nodes, service, endpoints
):
    hub.a.own[NODES] = nodes
    hub.a.export(**{'ports': [HTTP | {'nodePort': 30080}], **service})
    await hub.settle()
    assert hub.b.reaches('a') == (endpoints or [])
    assert hub.a.conditions['Ready'] == ('Failed' if endpoints is None else 'Exported')


@pytest.mark.parametrize(
    ('older', 'conflict', 'kind', 'ports'),
    [
        ({}, 'NoConflicts', 'ClusterSetIP', [80]),
        ({'clusterIP': 'None'}, 'TypeConflict', 'Headless', [80]),
        ({'sessionAffinity': 'ClientIP'}, 'SessionAffinityConflict', 'ClusterSetIP', [80]),
        ({'ports': [HTTP | {'name': 'admin', 'port': 81}]}, 'PortConflict', 'ClusterSetIP', [81, 80]),
        ({'ports': [HTTP | {'port': 81}]}, 'PortConflict', 'ClusterSetIP', [81]),
        ({'ports': [HTTP | {'name': 'other'}]}, 'PortConflict', 'ClusterSetIP', [80]),
        ({'ports': [{'protocol': 'TCP', 'port': 81}]}, 'PortConflict', 'ClusterSetIP', [81]),
    ],
)
async def test_ports_are_merged_and_in_a_conflict_the_oldest_export_wins(hub, *, older, conflict, kind, ports):
    hub.a.export('2026')
    hub.b.export('2025', **older)
    await hub.settle()
    [imported] = hub.c.of_kind(IMPORTS)
    [derived] = hub.c.of_kind(SERVICES)
    assert (imported['spec']['type'], [port['port'] for port in imported['spec']['ports']]) == (kind, ports)
    assert imported['status']['clusters'] == [{'cluster': 'b'}, {'cluster': 'a'}]
    assert [derived['spec'].get(key) for key in ('clusterIP', 'sessionAffinity')] == [
        older.get(key) for key in ('clusterIP', 'sessionAffinity')
    ]
    assert hub.a.conditions['Conflict'] == conflict


async def test_an_import_has_the_address_of_its_derived_service(hub):
    hub.a.export()
    await hub.settle()
    assert hub.b.of_kind(IMPORTS)[0]['spec']['ips'] == []
    hub.b.of_kind(SERVICES)[0]['spec']['clusterIP'] = '10.96.0.9'
    await hub.settle()
    assert hub.b.of_kind(IMPORTS)[0]['spec']['ips'] == ['10.96.0.9']


async def test_an_export_needs_a_service_that_is_no_external_name(hub):
    hub.a.export(type='ExternalName')
    hub.b.export()
    hub.b.own[SERVICES] = []
    await hub.settle()
    assert [m.conditions['Valid'] for m in (hub.a, hub.b)] == ['InvalidServiceType', 'NoService']
    assert (hub.a.conditions['Ready'], hub.c.copies) == ('Failed', {})


async def test_a_member_gets_into_the_rosters_only_once_its_authority_is_known(hub):
    hub.a.run_agent('127.224.0.0/16')
    hub.b.run_agent('127.225.0.0/16')
    hub.b.own[CONFIGMAPS] = []
    hub.a.export()
    await hub.settle()
    assert hub.a.rosters() == {'a': True}
