"""What `up` and `kctl upgrade` print about stored expressions, the Corefile and Ingresses."""

import base64
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, create_autospec

import pytest

from kapi import addons
from kapi.release.check import ReleaseFinding
from kapi.server.handlers import release
from kcore.contracts.ingress import CONTROLLER
from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kingress.plan.specs import PREFIX
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import kubernetes_upgrade, readiness
from kubeling.cluster.machines import operations, upgrade
from kubeling.cluster.reports import broken
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.layout import Layout
from tests.support.kapi.crd.fixtures import definition
from tests.support.kapi.crd.schemas import RULES
from tests.support.kapi.withdrawn import CONTAINS, CREATES, policy, validation

pytestmark = pytest.mark.kubeling

DOMAIN = 'cluster.local'
HEADING = '! These do not work as they are written, with this release of Kubeling or on Kubernetes:'
POLICY = policy(validation(CONTAINS))
NAMED = (
    '  ValidatingAdmissionPolicy p: spec.validations[0].expression: Kubernetes fails on this use of contains(); '
    'for a list or a map, write `x in y` in place of `y.contains(x)`'
)


def of_dns(kind, name, **fields):
    return {'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': name, 'namespace': 'kube-system'}, **fields}


def ingress(name, class_name, path, nginx=()):
    entry = {'path': path, 'pathType': 'Prefix', 'backend': {'service': {'name': 'a', 'port': {'number': 80}}}}
    spec = {'ingressClassName': class_name, 'rules': [{'http': {'paths': [entry]}}]}
    metadata = {'name': name, 'annotations': {PREFIX + key: value for key, value in dict(nginx).items()}}
    return {'apiVersion': 'networking.k8s.io/v1', 'kind': 'Ingress', 'metadata': metadata, 'spec': spec}


async def test_a_cluster_with_only_our_own_definitions_and_corefile_gets_no_line(cluster):
    await cluster.apply(*addons.objects('dns'), *addons.objects('gateway'))
    assert await broken.at_start(cluster.client, DOMAIN) == []
    assert await broken.in_full([cluster.client], DOMAIN) == []


@pytest.mark.parametrize(
    ('name', 'data', 'line'),
    [
        ('coredns-custom', {'a.override': 'hosts'}, 'coredns-custom: a.override, line 1: hosts fails the names'),
        ('coredns', {'Corefile': '. {\nforward . 10.1.1.1\n}'}, 'coredns: Corefile: the block of . does not answer'),
        ('coredns', {'Corefile': '. {\nhosts\nhosts\n}'}, 'coredns: Corefile, line 3: a block may have the plugin'),
    ],
)
async def test_a_corefile_is_named_unless_other_name_servers_read_it(cluster, name, data, line):
    await cluster.apply(of_dns('ConfigMap', name, data=data))
    heading, found = await broken.at_start(cluster.client, DOMAIN)
    assert heading == HEADING
    assert found.startswith(f'  ConfigMap kube-system/{line}')
    await cluster.apply(of_dns('Service', 'kube-dns', spec={'selector': {'a': 'b'}, 'ports': [{'port': 53}]}))
    assert await broken.at_start(cluster.client, DOMAIN) == []


async def test_only_the_name_servers_own_objects_count_and_a_service_without_a_selector_is_ours(cluster):
    ports = [{'port': 53}]
    await cluster.apply(
        of_dns('ConfigMap', 'another', data={'Corefile': '. {\nhosts\nhosts\n}'}),
        of_dns('Service', 'another', spec={'selector': {'a': 'b'}, 'ports': ports}),
        of_dns('Service', 'kube-dns', spec={'ports': ports}),
    )
    assert await broken.at_start(cluster.client, DOMAIN) == []
    await cluster.apply(of_dns('ConfigMap', 'coredns-custom', data={'a.override': 'hosts'}))
    _, found = await broken.at_start(cluster.client, DOMAIN)
    assert found.startswith('  ConfigMap kube-system/coredns-custom: a.override')


async def test_an_ingress_is_named_if_our_proxy_closes_it_for_a_path(cluster):
    ours = {'apiVersion': 'networking.k8s.io/v1', 'kind': 'IngressClass', 'metadata': {'name': 'kubeling'}}
    await cluster.apply(
        ours | {'spec': {'controller': CONTROLLER}},
        ingress('closed', 'nginx', '/a\x1b(.*)'),
        ingress('forbidden', 'nginx', '/etc/passwd'),
        ingress('plain', 'nginx', '/a'),
        ingress('not-for-nginx', 'kubeling', '/a(.*)'),
        ingress('of-another-controller', 'other-nginx', '/a(.*)'),
    )
    assert await broken.at_start(cluster.client, DOMAIN) == [
        HEADING,
        '  Ingress default/closed: ingress-nginx would refuse the path /a?(.*) with pathType Prefix; '
        'use ImplementationSpecific. All requests get 503',
        '  Ingress default/forbidden: ingress-nginx would refuse the path /etc/passwd, '
        'because it contains /etc/passwd; choose another path. All requests get 503',
    ]


async def test_an_ingress_is_named_if_an_annotation_closes_it_but_not_if_what_it_refers_to_is_there(cluster):
    ours = {'apiVersion': 'networking.k8s.io/v1', 'kind': 'IngressClass', 'metadata': {'name': 'kubeling'}}
    users = {'auth': base64.b64encode(b'sha:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=').decode()}
    await cluster.apply(
        ours | {'spec': {'controller': CONTROLLER}},
        {'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': 'users'}, 'data': users},
        ingress('applied', 'nginx', '/a', {'auth-type': 'basic', 'auth-secret': 'users', 'limit-rps': '5'}),
        ingress('canary', 'nginx', '/a', {'canary': 'true', 'canary-weight': 'half'}),
        ingress('mirrored', 'kubeling', '/b', {'mirror-target': 'http://x.test'}),
        ingress('without-secret', 'nginx', '/c', {'proxy-ssl-secret': 'a,b'}),
    )
    assert await broken.in_full([cluster.client], DOMAIN) == [
        HEADING,
        f"  Ingress default/canary: {PREFIX}canary-weight: 'half' is not a whole number without a unit. "
        'The canary gets no requests',
        f'  Ingress default/mirrored: {PREFIX}mirror-target: the built-in ingress cannot apply it, '
        'and it may restrict or steer traffic. All requests get 503',
        f'  Ingress default/without-secret: {PREFIX}proxy-ssl-secret: Secret default/a,b does not exist. '
        'All requests get 503',
    ]


async def test_long_reports_are_cut_and_say_so(cluster, monkeypatch):
    await cluster.apply(POLICY, policy(validation(CONTAINS), name='q'))
    monkeypatch.setattr(broken, 'START_LINES_MAX', 2)
    assert len(await broken.at_start(cluster.client, DOMAIN)) == 3
    monkeypatch.setattr(broken, 'START_LINES_MAX', 1)
    assert await broken.at_start(cluster.client, DOMAIN) == [
        HEADING,
        NAMED,
        '  1 more; `kctl upgrade --check` names all.',
    ]
    monkeypatch.setattr(release, 'FINDINGS_MAX', 1)
    assert await broken.in_full([cluster.client] * 2, DOMAIN) == [HEADING, NAMED, '  1 more are not shown.']


async def test_before_an_api_server_knows_the_check_the_command_finds_the_same_expressions(cluster, monkeypatch):
    tags = {
        'type': 'array',
        'maxItems': 9,
        'items': {'type': 'integer'},
        RULES: [{'rule': 'dyn(self).contains(dyn(1))'}],
    }
    crd = definition(tags)
    crd['spec']['versions'].append(crd['spec']['versions'][0] | {'name': 'v2', 'served': False, 'storage': False})
    crontabs = CREATES | {'apiGroups': ['stable.example.com'], 'resources': ['crontabs']}
    await cluster.apply(crd, policy(validation('object.spec.contains("a")'), crontabs))
    by_server = await broken.in_full([cluster.client], DOMAIN)
    assert by_server[1] == NAMED
    assert len(by_server) == 3
    monkeypatch.setattr(broken, 'BROKEN_PATH', '/kubeling/release/unknown-to-this-server')
    assert await broken.at_start(cluster.client, DOMAIN) == []
    *by_command, note = await broken.in_full([cluster.client], DOMAIN)
    assert by_command == by_server
    assert note.startswith('Once an API server runs this release')


async def test_a_check_that_cannot_be_made_says_so(cluster, monkeypatch):
    monkeypatch.setattr(broken, 'BROKEN_PATH', '/kubeling/release/check')
    [line] = await broken.in_full([cluster.client], DOMAIN)
    assert line == '! CEL, the Corefile and Ingresses were not checked: GET /kubeling/release/check got 405.'
    monkeypatch.setattr(broken, 'START_S', 0)
    [line] = await broken.at_start(cluster.client, DOMAIN)
    assert line.endswith('not checked: it took too long. `kctl upgrade --check` tries again.')


@pytest.fixture
async def layout(cluster, monkeypatch, tmp_path):
    """The directory of a cluster whose clients reach a server with the broken policy."""
    await cluster.apply(POLICY)
    borrowed = AsyncMock(request=cluster.client.request, list=cluster.client.list)
    borrowed.__aenter__.return_value = borrowed
    for module in (readiness, kubernetes_upgrade):
        monkeypatch.setattr(module, 'load', lambda *_: None)
        monkeypatch.setattr(module, 'Client', lambda *_, **__: borrowed)
    monkeypatch.setattr(kubernetes_upgrade, 'replace', lambda config, **_: config)
    return Layout(tmp_path)


async def test_up_names_them_before_it_waits_for_the_components_that_they_may_hold_up(layout, capsys, monkeypatch):
    async def until_ready(names, _need):
        if 'node-1' in names:
            raise TimeoutError

    reports = SimpleNamespace(until_ready=until_ready, read=AsyncMock(), trouble=lambda _: 'no', has_api_server=bool)
    monkeypatch.setattr(readiness, 'Reports', lambda _: reports)
    with pytest.RaisesGroup(ClusterError):
        await readiness.up(layout, 0, Env.real(), Progress(Env.real()))
    lines = capsys.readouterr().err.splitlines()
    assert [line[0] for line in lines] == ['✓', '✓', '!', ' ', '✗']
    assert lines[3] == NAMED


@pytest.mark.parametrize('verdict', ['deprecated', 'refused'])
async def test_the_check_of_an_upgrade_names_them_and_fails_only_for_a_refusal(layout, capsys, monkeypatch, verdict):
    finding = ReleaseFinding(verdict, 'user a\x1b', [], 'why')
    monkeypatch.setattr(release.check, 'of_clients', lambda *_: [finding])
    with pytest.raises(ClusterError, match='refuses') if verdict == 'refused' else nullcontext():
        await kubernetes_upgrade.run(layout, ['url'], RequestedChoice(), Env.real(), check=True, force=False)
    *_, row, heading, named = capsys.readouterr().out.splitlines()
    assert row.split() == [verdict, 'user', 'a?', '-', 'why']
    assert [heading, named] == [HEADING, NAMED]


async def test_the_check_of_an_upgrade_passes_on_why_the_server_refuses_the_request(layout):
    with pytest.raises(ClusterError, match=r'1\.2\b'):
        await kubernetes_upgrade.run(layout, ['url'], RequestedChoice('1.2'), Env.real(), check=True, force=False)


async def test_a_move_to_another_kubernetes_is_not_followed_by_a_check(layout, capsys, monkeypatch):
    monkeypatch.setattr(kubernetes_upgrade.Mover, 'move', move := AsyncMock())
    await kubernetes_upgrade.run(layout, ['url'], RequestedChoice('1.37'), Env.real(), check=False, force=True)
    move.assert_awaited_once_with(RequestedChoice('1.37'), force=True)
    assert capsys.readouterr().out == ''


@pytest.mark.parametrize(('is_server', 'lines'), [(True, [HEADING, NAMED]), (False, [])])
async def test_of_several_machines_only_a_server_names_them(layout, capsys, monkeypatch, is_server, lines):
    monkeypatch.setattr(upgrade.overview, 'servers', AsyncMock())
    monkeypatch.setattr(upgrade, '_answering', lambda _: ['url'])
    machine = SimpleNamespace(is_server=is_server, kubeconfig=layout.kubeconfig, settings=layout.settings)
    await upgrade.name_broken(machine, Env.real())
    assert capsys.readouterr().out.splitlines() == lines


@pytest.mark.parametrize(
    ('check', 'force', 'steps'),
    [
        (True, False, ['check', 'preview', 'name_broken']),
        (False, False, ['name_broken', 'upgrade']),
        (False, True, ['upgrade']),
    ],
)
def test_they_are_named_before_a_machine_is_upgraded_unless_that_is_forced(monkeypatch, check, force, steps):
    monkeypatch.setattr(operations, 'upgrade', module := create_autospec(upgrade))
    operations.MachineOperations(None, None).upgrade(RequestedChoice(), check=check, force=force)
    assert [name for name, *_ in module.mock_calls] == steps
