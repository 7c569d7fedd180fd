"""The names that resolve only here are recorded as gaps, and no others."""

from __future__ import annotations

import os
from types import SimpleNamespace

import pytest

from kclient.informer import Informer
from kclient.reflector import Delete, Put
from kcore.contracts.gap_recorder import GapRecorder
from kcore.env import Env
from kcore.meta.gvk import PODS
from knode.agent.names import is_outsider
from knode.network.dns.corefile import parse
from knode.network.dns.extras import ExtraNames, Outsiders
from knode.network.dns.names import Names
from knode.network.dns.zone import Zone, ZoneSources
from knode.node.linux.loopback import AddressMap, AddressMarks
from knode.pods.volumes.etc import Resolver
from tests.support.knode.network.gaps import failing_cases, report_in

OWN = '10.96.0.10'
WEB = 'web.ns.svc.cluster.local'
CLIENT = f'127.95.{os.getpid() // 250 % 250}.{os.getpid() % 250 + 2}'
STUB = Resolver(('127.0.0.53',))
SPECS = {
    'ns/web': {'clusterIP': '10.96.0.5', 'ports': [{'port': 80}]},
    'ns/db': {'type': 'ExternalName', 'externalName': 'host.docker.internal'},
}


@pytest.fixture
def resolve(tmp_path):
    """Resolves a name, and returns the cases for which a strict run then fails."""

    def service(key):
        return {'metadata': {'name': key[3:], 'namespace': 'ns'}, 'spec': SPECS[key]}

    def run(question, files=None, outsiders=()):
        sources = ZoneSources(service, lambda ip: (), lambda key: (), lambda ip: (), lambda name: True)
        names = Names(Zone(sources, 'cluster.local', OWN), '127.128.0.1')
        names.set_nodes({'node-1': '10.244.0.1'})
        names.blocks = parse(files or {})
        name, kind, *_ = f'{question} A'.split()
        extras = ExtraNames(names, outsiders, GapRecorder(Env.real(), tmp_path / 'node-1'))
        extras.on_resolved(name, kind, names.answer(name, kind), CLIENT)
        return '\n'.join(failing_cases(tmp_path))

    return run


def hosts(arguments='', last=''):
    return {'a.override': f'hosts {arguments} {{\n 10.1.1.1 one.test\n {last}\n}}'}


@pytest.mark.parametrize(
    ('question', 'files', 'words'),
    [
        ('host.docker.internal', {}, 'your machine'),
        ('host.kubeling.internal', {}, 'your machine'),
        ('db.ns.svc.cluster.local', {}, 'your machine'),
        ('db.test', {'a.override': 'rewrite name db.test host.docker.internal'}, 'your machine'),
        (WEB, hosts(), '`fallthrough`'),
        ('example.com', hosts(), '`fallthrough`'),
        ('two.test', hosts('NodeHosts test.'), '`fallthrough`'),
        (WEB, hosts(last='fallthrough test'), '`fallthrough`'),
        ('shop.test', {'a.server': f'test {{\n rewrite name shop.test {WEB}\n}}'}, '`kubernetes`'),
    ],
)
def test_a_name_that_resolves_only_here_fails_a_strict_run(resolve, question, files, words):
    found = resolve(question, files)
    assert found.startswith(f'Name {question}: ')
    assert words in found


@pytest.mark.parametrize(
    ('question', 'files'),
    [
        (WEB, {}),
        ('example.com', {}),
        ('host.docker.internal', hosts(last='10.1.1.2 host.docker.internal')),
        ('one.test', hosts()),
        ('5.0.96.10.in-addr.arpa PTR', hosts()),
        (WEB, hosts(last='fallthrough')),
        (WEB, hosts(last='fallthrough cluster.local')),
        (WEB, hosts('NodeHosts test')),
        (WEB, {'a.server': 'test {\n hosts {\n 10.1.1.1 one.test\n}\n}'}),
        ('shop.test', {'a.server': f'test {{\n rewrite name shop.test {WEB}\n kubernetes cluster.local\n}}'}),
        ('shop.test', {'a.server': f'test {{\n rewrite name shop.test {WEB}\n forward . 127.0.0.1\n}}'}),
    ],
)
def test_a_name_that_coredns_resolves_too_is_no_gap(resolve, tmp_path, question, files):
    resolve(question, files)
    assert not report_in(tmp_path).cases


def test_the_name_of_a_node_is_a_feature_that_fails_no_run(resolve, tmp_path):
    assert not resolve('node-1')
    assert 'Name node-1: ' in report_in(tmp_path).feature_lines()[1]


def test_a_pod_without_cluster_dns_has_a_gap_only_for_a_name_of_the_cluster(resolve):
    assert not resolve('example.com', outsiders={CLIENT})
    assert 'dnsPolicy' in resolve(WEB, outsiders={CLIENT})


@pytest.mark.parametrize(
    ('spec', 'of_machine', 'expected'),
    [
        ({'dnsPolicy': 'Default'}, STUB, True),
        ({'hostNetwork': True}, STUB, True),
        ({'dnsPolicy': 'Default'}, Resolver(('192.0.2.1',)), False),
        ({'dnsPolicy': 'Default', 'dnsConfig': {'nameservers': [OWN]}}, STUB, False),
        ({'dnsPolicy': 'None', 'dnsConfig': {'nameservers': ['192.0.2.1']}}, STUB, False),
        ({'hostNetwork': True, 'dnsPolicy': 'ClusterFirstWithHostNet'}, STUB, False),
        ({}, STUB, False),
    ],
)
def test_an_outsider_has_cluster_dns_only_in_place_of_the_machines(spec, of_machine, expected):
    assert is_outsider({'spec': spec}, lambda: of_machine, OWN) == expected


@pytest.mark.parametrize('fields', [{'spec': {}, 'status': {'podIP': CLIENT}}, {'spec': {'hostNetwork': True}}])
@pytest.mark.parametrize('is_traced', [False, True])
def test_an_address_counts_while_only_outsiders_have_it(env, is_traced, fields):
    def pod(name):
        return {'metadata': {'name': name, 'namespace': 'ns'}, **fields}

    pods = Informer(SimpleNamespace(env=env), PODS)
    traced = (AddressMap(), AddressMarks()) if is_traced else None
    outsiders = Outsiders(pods, lambda one: one['metadata']['name'] == 'outsider', lambda: [CLIENT], traced)
    counted = []
    for change in (Put(pod('outsider')), Put(pod('other')), Delete(pod('other')), Delete(pod('outsider'))):
        pods.apply([change])
        counted.append(CLIENT in outsiders)
    assert counted == [True, False, True, False]
