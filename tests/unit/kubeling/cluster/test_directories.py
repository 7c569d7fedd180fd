"""Damaged data directories and wrong options that the commands refuse before they start a process."""

import re
import shutil
from ipaddress import IPv4Network

import pytest
from cryptography import x509

from kclient.kubeconfig import load
from knode.node.linux.userns import UserIdMode
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.removal import remove
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import settings
from kubeling.cluster.settings import network
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.directories import ENV, NAMED, PRIVATE, STARTS, data, kctl, machine, touch

__all__ = ['data', 'kctl', 'machine']


@STARTS
@pytest.mark.parametrize('sign', ['store-1/wal/0.wal', 'api-1/history/x', 'node-1/pod-cidr'])
def test_a_cluster_that_has_run_is_not_created_anew_when_its_file_is_lost(kctl, data, start, sign):
    touch(data, sign)
    assert f'has {sign.partition("/")[0]}, but no cluster.json' in kctl(start, NAMED).err


def test_a_damaged_roster_of_the_only_server_is_reported_with_its_remedy(kctl, data):
    assert kctl('server').flags
    roster = data / 'roster.json'
    roster.write_text(roster.read_text().replace('"serial": 0', '"serial": 1'))
    assert '`kctl server --recover` writes a new one' in kctl('server').err


@pytest.mark.parametrize(
    'line',
    [
        *(f'{verb} --data-dir' for verb in ('cluster up', 'cluster delete -y', 'cluster down', 'server', 'agent')),
        'server --name', 'server --join', 'server --address', 'agent --name', 'server --config',
    ],
)  # fmt: skip
def test_an_empty_option_value_is_refused(kctl, tmp_path, line):
    done = kctl(line.rpartition(' ')[0], line.rpartition(' ')[2], '')
    assert done.code
    assert 'is empty' in done.err
    assert list(tmp_path.iterdir()) == []


def test_delete_removes_all_volumes_but_no_backup_and_no_file_of_the_user(data):
    touch(data, 'cluster.json', 'persistent-volumes/pvc-1/data/file', 'pki.1/backups/one', 'thesis.tex')
    assert remove(data, ENV, (str(data / 'pki.1/backups'),)) == ['pki.1', 'thesis.tex']
    assert sorted(path.name for path in data.rglob('*') if path.is_file()) == ['one', 'thesis.tex']


def test_delete_removes_nothing_if_cluster_json_belongs_to_another_program(kctl, data):
    touch(data, 'kubeconfig')
    (data / 'cluster.json').write_text('{"name": "prod"}')
    assert 'there is no cluster' in kctl('cluster delete -y', NAMED).err


@STARTS
def test_a_new_cluster_does_not_overwrite_a_kubeconfig(kctl, data, start):
    touch(data, 'kubeconfig')
    assert 'would overwrite' in kctl(start, NAMED).err


def test_a_server_with_another_address_explains_how_to_change_it(kctl, monkeypatch):
    assert kctl('server').flags
    way = '`kctl machines remove km1 --force` on another server'
    assert way in kctl('server', '--address=127.0.0.2').err
    monkeypatch.setattr(settings, '_interfaces', lambda: {'eth0': ['127.0.0.2']})
    assert way in kctl('server').err


def test_a_server_without_pods_registers_its_node_with_taints(kctl):
    assert 'must end with' in kctl('server --node-taint a=b').err
    kctl('server --disable-agent --node-taint a=b:NoSchedule')
    assert '-taints a=b:NoSchedule,kubeling.dev/no-pods:NoExecute --pods 0' in kctl('server').flags['node-1']
    assert '--pods' not in kctl('server --enable-agent').flags['node-1']


def test_the_api_server_of_a_server_accepts_only_its_own_store(kctl):
    flags = kctl('server').flags
    assert re.search(r'&cluster=(\S+)', flags['api-1'])[1] == re.search(r'--cluster (\S+)', flags['store-1'])[1]


def test_a_personal_kubeconfig_is_not_tied_to_one_server(kctl, tmp_path, base):
    assert kctl('server').flags
    (tmp_path / 'mine').write_text(kctl('cluster kubeconfig --user ada').out)
    access = load(tmp_path / 'mine', ENV)
    assert access.servers == (f'https://127.0.0.1:{base + 3}',)
    subject = x509.load_pem_x509_certificate(access.client_cert).subject
    assert sorted(attribute.value for attribute in subject) == ['ada', 'system:masters']


@pytest.mark.parametrize(
    ('text', 'said'),
    [
        ('node-taints: []', 'unknown key node-taints; did you mean node-taint?'),
        ('recover: true', 'unknown key recover'),
        ('node: {pod: 1}', 'unknown key node.pod; did you mean pods?'),
        ('node: 3', 'node needs a map'),
        ('node: {pods: many}', '--pods: '),
        ('api: {listen: "a:1"}', 'api.listen is set by kctl'),
        ('machine-programs: never', 'machine-programs: '),
        ('labels: {a: b}', 'labels needs one value'),
        ('- a', 'one map'),
        ('a: [', 'kubeling.yaml:2:1: '),
    ],
)
def test_a_mistake_in_the_configuration_file_is_named(kctl, data, text, said):
    touch(data, 'kubeling.yaml')
    (data / 'kubeling.yaml').write_text(text)
    done = kctl('server', NAMED)
    assert done.code, done.err
    assert 'kubeling.yaml' in done.err, done.err
    assert said in done.err, done.err


def test_restart_of_a_server_explains_what_to_do_instead(kctl, data):
    assert kctl('server').flags
    (data / 'kubeling.yaml').write_text('node-taint: []')
    assert 'and then `kctl server`' in kctl('cluster restart').err


@pytest.mark.parametrize(
    'line',
    [
        'cluster down', 'cluster delete', 'cluster delete -y', 'cluster restart', 'cluster kill api-1',
        'cluster rotate', 'cluster replace store-1', 'store move --to builtin', 'machines remove a', 'upgrade',
        'backup b', 'server install',
    ],
)  # fmt: skip
def test_a_command_that_changes_a_cluster_follows_the_kubeconfig_only_by_a_flag(kctl, data, monkeypatch, line):
    touch(data, 'pki/ca.crt')
    (data / 'pki/ca.crt').write_text('authority')
    (data / 'cluster.json').write_text('{"stores": "damaged, so that no command gets far"}')
    (data / 'kubeconfig').write_text(
        'current-context: a\ncontexts: [{name: a, context: {cluster: a}}]\n'
        'clusters: [{name: a, cluster: {certificate-authority: pki/ca.crt}}]'
    )
    monkeypatch.setenv('KUBECONFIG', str(data / 'kubeconfig'))
    monkeypatch.chdir(data / 'pki')
    done = kctl('', *line.split())
    assert done.code == 1, done.err
    assert done.err.endswith(f'add --data-dir {data}\n')
    assert 'Using' not in done.err
    assert f"Using the kubeconfig's cluster in {data}" in kctl('--context a', *line.split()).err


def test_the_default_ranges_avoid_the_networks_of_the_machine(tmp_path, machine):
    machine[IPv4Network('10.244.3.7/32')] = 'eth1'
    layout = network.chosen(Layout(tmp_path), override(pod_network='private'))
    assert (layout.cluster_cidr, layout.service_cidr) == ('10.42.0.0/16', '10.96.0.0/16')


@pytest.mark.parametrize(
    ('options', 'said'),
    [
        ('--pod-network loopback --cluster-cidr 10.1.0.0/16', 'need --pod-network private'),
        (f'{PRIVATE} --cluster-cidr 10.1.0.1/16', 'has host bits set'),
        (f'{PRIVATE} --cluster-cidr fd11::/64', 'each node needs a /64'),
        ('--pod-network private --cluster-cidr 10.1.0.0/16,10.2.0.0/16', 'more than one range of an IP family'),
        ('--pod-network private --cluster-cidr fd11::/56 --service-cidr 10.2.0.0/16', 'the same IP families'),
        ('--pod-network loopback --ip-family dual', 'needs --pod-network private'),
        ('--ip-family ipv6 --service-cidr 10.2.0.0/16', '--service-cidr has an IPv4 range'),
        ('--ip-family dual --cluster-cidr 2a00::/56', 'not within fc00::/7'),
        (f'{PRIVATE} --cluster-cidr 127.64.0.0/16', 'is not within 10.0.0.0/8'),
        (f'{PRIVATE} --cluster-cidr 10.0.0.0/8', 'must be a /16 to a /24'),
        (f'{PRIVATE} --cluster-cidr 10.1.0.0/24', 'too small for more than 1'),
        (f'{PRIVATE} --service-cidr 10.1.0.0/29', 'must be a /12 to a /27'),
        (f'{PRIVATE} --service-cidr 192.168.0.0/16', 'overlaps 192.168.1.0/24 of the interface eth0'),
        (f'{PRIVATE} --cluster-cidr 10.1.0.0/16 --service-cidr 10.1.2.0/24', 'and Services (10.1.2.0/24) overlap'),
        ('--mount /:/host', 'needs --pod-network private'),
        (f'{PRIVATE} --mount missing:/src', '/missing does not exist'),
        (f'{PRIVATE} --mount /tmp', 'is not MACHINE_PATH:NODE_PATH'),
        ('--publish 8080', 'such as 8080:80'),
        ('--publish 8080:80 --publish 8080:81', 'names the port 8080 twice'),
    ],
)
def test_a_wrong_network_option_is_refused_before_anything_is_saved(kctl, data, machine, options, said):
    done = kctl(f'cluster up {options}')
    assert done.code == 1, done.err
    assert said in done.err, done.err
    assert not data.exists(), done.err


@pytest.mark.parametrize(
    ('ids', 'cause'), [(None, 'refuses the namespaces'), (UserIdMode.SINGLE, 'traced pods have no')]
)
def test_ipv6_is_refused_with_its_cause_where_pods_get_no_network_namespace(tmp_path, monkeypatch, ids, cause):
    monkeypatch.setattr('knode.node.linux.userns.best_user_id_mode', lambda: ids)
    ranges = {'pod_range': 'fd11::/56', 'service_range': 'fd12::/112'}
    layout = Layout(tmp_path).changed(override(pod_network='private', sandbox='tracing', **ranges))
    with pytest.raises(ClusterError, match=f'--ip-family ipv6: pods cannot have IPv6: .*{cause}'):
        network.require_namespaces(layout)


def test_a_cluster_is_not_restarted_from_inside_its_network(kctl, monkeypatch):
    monkeypatch.setenv('KUBELING_SHELL', 'kubeling-shop')
    assert 'leave `kctl shell` first' in kctl('cluster restart').err


@pytest.mark.parametrize('folder', ['api-1', 'manager-2', 'manager-1/ingress-1', 'simulator-1'])
def test_the_lists_of_gaps_are_deleted_with_their_cluster_and_namesakes_stay(tmp_path, folder):
    for file in (tmp_path / folder / 'gaps.json', tmp_path / 'manager-9/notes.txt'):
        file.parent.mkdir(parents=True)
        file.touch()
    assert remove(tmp_path, ENV) == ['manager-9']


def test_a_stopped_cluster_is_listed_from_elsewhere_until_it_is_deleted(kctl, tmp_path, data, monkeypatch):
    with exclusive_lock(Layout(data), ENV, starts=True):
        Layout(data).save(ENV)
    monkeypatch.chdir('/')
    [row] = [line for line in kctl('cluster list').out.splitlines() if str(data) in line]
    assert row.split()[2:] == ['-', '-', 'stopped', str(data), str(tmp_path)]
    for verb in ('cluster down', f'backup {data}/b'):
        done = kctl(f'{verb} --data-dir {data}')
        assert f'cluster up --data-dir {data}` starts it' in done.out + done.err
    shutil.rmtree(data)
    assert str(data) not in kctl('cluster list').out
