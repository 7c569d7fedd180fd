"""Which kubeconfigs and environments lead to the user's own cluster."""

import json

import pytest

from kubeling.guard.discovery import find_own_cluster
from kubeling.guard.own import Endpoint, OwnCluster
from kubeling.guard.variables import with_guard, without_guard
from tests.support.testing.own_cluster import write_kubeconfig

WORK = 'https://work.invalid'


@pytest.mark.parametrize(
    ('content', 'is_own'),
    [(f'clusters: [{{cluster: {{server: "{WORK}"}}}}]', True), ('clusters: []', False), ('', False), (None, False)],
)
def test_only_a_kubeconfig_with_a_server_belongs_to_the_cluster(tmp_path, content, is_own):
    file = tmp_path.resolve() / 'config'
    if content is not None:
        file.write_text(content)
    environment = {'HOME': str(tmp_path), 'KUBECONFIG': str(file)}
    own = find_own_cluster(environment)
    assert own.files == ({str(file)} if is_own else set())
    assert own.is_default_in(environment) == is_own


@pytest.mark.parametrize(
    ('servers', 'is_copy'),
    [
        ([WORK], True),
        (['https://WORK.invalid:443/prefix'], True),
        (['https://other.invalid', WORK], True),
        (['https://other.invalid'], False),
        ([f'{WORK}:8443'], False),
        ([], False),
    ],
)
def test_another_kubeconfig_leads_to_the_cluster_only_if_it_has_one_of_its_servers(tmp_path, servers, is_copy):
    write_kubeconfig(tmp_path / '.kube/config', WORK)
    home = {'HOME': str(tmp_path)}
    own = find_own_cluster(home)
    other = str(write_kubeconfig(tmp_path / 'other', *servers))
    assert own.is_default_in(home | {'KUBECONFIG': other}) == is_copy
    assert own.named_by(['kubectl', '--kubeconfig', other], home) == (f'the kubeconfig {other}' if is_copy else '')


@pytest.mark.parametrize(
    ('server', 'servers'),
    [
        (f'{WORK}:6443', {('work.invalid', 6443), ('inner.invalid', 6443)}),
        ('https://127.0.0.1:6443', {('localhost', 6443)}),
        (f'{WORK}:port', set()),
    ],
)
def test_the_tls_name_of_a_server_counts_only_if_that_is_on_another_machine(tmp_path, server, servers):
    file = tmp_path / 'config'
    file.write_text(json.dumps({'clusters': [{'cluster': {'server': server, 'tls-server-name': 'inner.invalid'}}]}))
    assert set(find_own_cluster({'HOME': str(tmp_path), 'KUBECONFIG': str(file)}).servers) == servers


@pytest.mark.parametrize('role', ['server', 'proxy'])
@pytest.mark.parametrize(
    ('host', 'peer', 'may_lead_there'),
    [
        ('work.invalid', ('127.0.0.9', 6443), True),
        ('work.invalid', ('127.0.0.9', 6444), False),
        ('127.0.0.2', ('127.0.0.2', 6443), True),
        ('127.0.0.2', ('127.0.0.2', 6444), False),
        ('127.0.0.2', ('127.0.0.9', 6443), False),
        ('localhost', ('127.0.0.9', 6443), False),
        ('2001:db8::1', ('127.0.0.9', 6443), False),
    ],
)
def test_a_name_may_be_behind_any_address_with_its_port_and_an_address_only_behind_itself(
    role, host, peer, may_lead_there
):
    endpoint = Endpoint(host, 6443)
    servers = {endpoint: 'the file'} if role == 'server' else {}
    own = OwnCluster(servers, frozenset(), '', frozenset([endpoint] if role == 'proxy' else []))
    assert own.may_be_behind(Endpoint(*peer)) == may_lead_there


@pytest.mark.parametrize(('file', 'named'), [('.kube/config', 'the default kubeconfig'), ('elsewhere', '')])
def test_dropping_the_variable_is_refused_only_if_the_default_kubeconfig_has_the_cluster(tmp_path, file, named):
    environment = {'HOME': str(tmp_path), 'KUBECONFIG': str(write_kubeconfig(tmp_path / file, WORK))}
    assert find_own_cluster(environment).named_by(['env', '-u', 'KUBECONFIG', 'kubectl'], environment) == named


@pytest.mark.parametrize(
    ('line', 'is_refused'),
    [
        (f"cat <<END\nit's\nEND\ncurl {WORK}", True),
        (f'sh -c "curl \'{WORK}\'"', True),
        (f'(curl {WORK});echo', True),
        ('echo kubeconfig\N{NO-BREAK SPACE}file', False),
    ],
)
def test_a_shell_line_is_read_through_its_quotes_also_if_they_are_not_closed(tmp_path, line, is_refused):
    own = OwnCluster({Endpoint('work.invalid', 443): 'the file'}, frozenset())
    named = own.named_by(['sh', '-c', line], {'HOME': str(tmp_path)})
    assert named == ('work.invalid:443, which the file names' if is_refused else '')


@pytest.mark.parametrize(
    ('server', 'proxy', 'proxies'),
    [
        (WORK, 'http://file.invalid:3128', {('file.invalid', 3128), ('lower.invalid', 80), ('upper.invalid', 1080)}),
        ('https://127.0.0.1:6443', None, set()),
    ],
)
def test_the_proxies_of_the_environment_count_only_for_a_server_on_another_machine(tmp_path, server, proxy, proxies):
    file = tmp_path / 'config'
    clusters = [{'server': server, 'proxy-url': proxy}, {'server': server}]
    file.write_text(json.dumps({'clusters': [{'cluster': cluster} for cluster in clusters]}))
    variables = {'https_proxy': 'http://lower.invalid', 'ALL_PROXY': 'socks5://upper.invalid'}
    own = find_own_cluster({'HOME': str(tmp_path), 'KUBECONFIG': str(file), **variables})
    assert own.proxies == proxies
    assert [str(one) for one in own.servers] == ['work.invalid:443' if proxy else 'localhost:6443']


@pytest.mark.parametrize('environment', [{'A': '1'}, {'PYTHONPATH': 'mine:yours'}])
def test_an_environment_is_as_before_when_the_guard_is_taken_out(environment):
    assert without_guard(with_guard(environment, OwnCluster({}, frozenset()))) == environment
    assert without_guard(environment) == environment
