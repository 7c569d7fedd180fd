"""The names that resolve only here are recorded as gaps, and no others."""

import pytest

from kcore.contracts.gap_recorder import GapRecorder
from kcore.env import Env
from knode.network.dns.corefile import parse
from knode.network.dns.extras import record_extra
from knode.network.dns.names import Names
from knode.network.dns.zone import Zone, ZoneSources
from tests.support.knode.network.gaps import failing_cases, report_in

OWN = '10.96.0.10'
WEB = 'web.ns.svc.cluster.local'
SPECS = {
    'ns/web': {'clusterIP': '10.96.0.5', 'ports': [{'port': 80}]},
    'ns/db': {'type': 'ExternalName', 'externalName': 'host.docker.internal'},
}


@pytest.fixture
def resolve(tmp_path):
    """Resolves a name, and returns the cases for which a strict run then fails."""

    def service(key):
        return {'metadata': {'name': key[3:], 'namespace': 'ns'}, 'spec': SPECS[key]}

    def run(question, files=None):
        sources = ZoneSources(service, lambda ip: (), lambda key: (), lambda ip: (), lambda name: True)
        names = Names(Zone(sources, 'cluster.local', OWN), '127.128.0.1')
        names.set_nodes({'node-1': '10.244.0.1'})
        names.blocks = parse(files or {})
        record_extra(GapRecorder(Env.real(), tmp_path / 'node-1'), names, question, names.answer(question, 'A'))
        return '\n'.join(failing_cases(tmp_path))

    return run


def hosts(last=''):
    return {'a.override': f'hosts {{\n 10.1.1.1 one.test\n {last}\n}}'}


@pytest.mark.parametrize(
    ('question', 'files', 'words'),
    [
        ('host.docker.internal', {}, 'your machine'),
        ('host.k3d.internal', {}, 'your machine'),
        ('host.minikube.internal', {}, 'your machine'),
        ('host.kubeling.internal', {}, 'your machine'),
        ('db.ns.svc.cluster.local', {}, 'your machine'),
        ('db.test', {'a.override': 'rewrite name db.test host.docker.internal'}, 'your machine'),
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
    ],
)
def test_a_name_that_coredns_resolves_too_is_no_gap(resolve, tmp_path, question, files):
    resolve(question, files)
    assert not report_in(tmp_path).cases


def test_the_name_of_a_node_is_a_feature_that_fails_no_run(resolve, tmp_path):
    assert not resolve('node-1')
    assert 'Name node-1: ' in report_in(tmp_path).feature_lines()[1]


def test_the_target_of_an_external_name_is_no_gap_if_the_corefile_lists_it(resolve, tmp_path):
    resolve('db.ns.svc.cluster.local', hosts(last='10.1.1.2 host.docker.internal\n fallthrough'))
    assert not report_in(tmp_path).cases


def test_a_name_of_the_machine_is_no_gap_if_the_block_that_rewrites_to_it_lists_it(resolve, tmp_path):
    plugins = 'rewrite name db.test host.docker.internal\n hosts none . {\n 10.1.1.2 host.docker.internal\n }'
    resolve('db.test', {'a.server': f'test {{\n {plugins}\n}}'})
    assert not report_in(tmp_path).cases
