"""What the commands make of a data directory: missing files, other people's files, and the configuration file."""

import json
import os
import re
import shutil
import socket
import subprocess

import jsonschema_rs
import pytest
from cryptography import x509

from kcore import goyaml
from kcore.features.choice import ReleaseChoice, request_file
from knode.node.linux import userns
from kubeling.cluster import release
from kubeling.cluster.lifecycle import down
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import SETTINGS
from tests.support.kubeling.cluster.directories import ENV, NAMED, PRIVATE, STARTS, data, kctl, machine, touch
from tests.support.ports import free_port

__all__ = ['data', 'kctl', 'machine']


@STARTS
@pytest.mark.parametrize('lost', ['pki', 'pki/encryption.keys', 'pki/ca.crt'])
def test_lost_keys_are_not_replaced_by_new_ones(kctl, data, start, lost):
    assert kctl(start).flags
    (shutil.rmtree if lost == 'pki' else os.remove)(data / lost)
    done = kctl(start)
    assert done.code == 1, done.err
    assert 'has lost' in done.err
    assert 'kctl restore' in done.err
    assert not (data / lost).exists()


@pytest.mark.parametrize('start', ['cluster up --stores 1', 'cluster up --stores 3', 'server'])
def test_a_store_that_has_served_is_not_created_anew(kctl, data, start):
    assert '--existing' not in kctl(start).flags['store-1'] + kctl(start).flags['store-1']
    layout = Layout.load(data, ENV)
    shutil.rmtree(data / 'run')  # as after the first service, or in a directory of an earlier release
    layout.store_data(1).mkdir()
    done = kctl(start)
    assert done.code == 1, done.err
    assert 'store-1' in done.err
    assert 'kctl restore' in done.err


def test_a_cluster_with_a_damaged_file_can_be_stopped_and_deleted(kctl, data):
    assert kctl('cluster up').flags
    (data / 'cluster.json').write_text('{"sto')
    assert [kctl(line).code for line in ('cluster down', 'cluster delete -y')] == [0, 0]
    assert not data.exists()


@pytest.mark.parametrize(
    ('before', 'after'), [(['images/cat.png'], []), (['pki/private/mine.key'], []), ([], ['node-18/bin/node', 'api-2'])]
)
def test_delete_keeps_foreign_files_whose_names_look_like_those_of_a_cluster(kctl, data, before, after):
    touch(data, *before)
    assert kctl('cluster up').flags
    touch(data, *after)
    assert kctl('cluster delete -y').code == 0
    assert [name for name in (*before, *after) if not (data / name).exists()] == []
    assert not (data / 'node-1').exists()


@pytest.mark.needs('git')
@STARTS
@pytest.mark.parametrize('others', [[], ['.kubeling/images/cat.png', '.kubeling/notes.txt']])
def test_git_takes_no_file_of_a_cluster_and_every_other_one(kctl, tmp_path, start, others):
    touch(tmp_path, *others)
    assert kctl(start, NAMED).flags
    subprocess.run(['git', 'init', '-q'], check=True)
    listed = subprocess.run(['git', 'ls-files', '-o', '--exclude-standard'], capture_output=True, text=True, check=True)
    assert listed.stdout.split() == others


@pytest.mark.parametrize('started_again', [False, True])
def test_delete_removes_what_git_clean_could_not(kctl, data, started_again):
    touch(data, 'persistent-volumes/pvc-1/data/private/file')
    if started_again:
        assert kctl('cluster up', NAMED).flags
    done = kctl('cluster delete -y', NAMED)
    assert not data.exists(), done.err


def test_upgrade_of_a_local_cluster_explains_what_to_do_instead(kctl):
    assert kctl('cluster up').flags
    assert 'cluster restart`' in kctl('upgrade').err


@STARTS
def test_a_new_cluster_refuses_machine_programs_and_the_choice_is_kept(kctl, start):
    def enforced(*more):
        flags = kctl(start, *more).flags
        return {'refuse' if '--machine-programs refuse' in flags[name] else 'allow' for name in ('api-1', 'node-1')}

    assert [enforced(), enforced(), enforced('--machine-programs', 'allow'), enforced()] == [
        {'refuse'},
        {'refuse'},
        {'allow'},
        {'allow'},
    ]


@STARTS
def test_the_variable_allows_machine_programs_unless_the_option_refuses_them(kctl, start, monkeypatch):
    monkeypatch.setenv('KUBELING_MACHINE_PROGRAMS', 'allow')
    assert '--machine-programs refuse' not in kctl(start).flags['node-1']
    assert '--machine-programs refuse' in kctl(start, '--machine-programs=refuse').flags['node-1']


def test_stand_ins_with_the_machines_files_do_not_open_a_new_server(kctl):
    flags = kctl('server', '--stand-in-files=machine').flags['node-1']
    assert '--machine-programs refuse' in flags
    assert '--sandbox namespaces' in flags
    assert '`kctl server --machine-programs allow`' in flags


@STARTS
def test_the_configuration_file_is_read_at_every_start_and_yields_to_flags(kctl, tmp_path, data, start, monkeypatch):
    monkeypatch.delenv('KUBELING_IMAGE_SOURCES', raising=False)
    file = tmp_path / 'my.yaml'
    file.write_bytes(b'\xef\xbb\xbfimage-sources: registry\r\ninsecure-registry: r.test\r\nnode: {pods: 250}\r\n')
    assert kctl(start, '--config', 'my.yaml').variables['KNODE_PODS'] == '250'
    assert (Layout.load(data, ENV).settings.image_sources, Layout.load(data, ENV).settings.insecure_registries) == (
        ('registry',),
        ('r.test',),
    )
    file.write_text('image-sources: registry\ninsecure-registry: []\nnode: {pods: 9, serialize-image-pulls: false}')
    monkeypatch.setenv('KNODE_PODS', '7')
    variables = kctl(start, '--image-sources=catalogue').variables
    assert (variables['KNODE_PODS'], variables['KNODE_SERIALIZE_IMAGE_PULLS']) == ('7', 'false')
    assert (Layout.load(data, ENV).settings.image_sources, Layout.load(data, ENV).settings.insecure_registries) == (
        ('catalogue',),
        (),
    )
    file.unlink()
    assert 'kubeling.yaml: No such file' in kctl(start).err


def test_paths_in_the_configuration_file_are_relative_to_it(kctl, tmp_path, data, machine, monkeypatch):
    touch(tmp_path, 'src/a', 'sub/src/a', 'phrase', 'gpus.yaml')
    (tmp_path / 'gpus.yaml').write_text('[{name: gpu, count: 1}]')
    (tmp_path / 'my.yaml').write_text(
        'pod-network: private\nmount: [./src:/src]\ndevices: a=1,gpus.yaml\nbackup-dir: saved\n'
        'api: {audit-log-path: audit.log, audit-policy-file: policy.yaml, token-auth-file: ~/tokens}\n'
        'node: {volume-dir: volumes}\n'
    )
    assert kctl('cluster up --config my.yaml').flags
    monkeypatch.chdir('sub')
    monkeypatch.setenv('XDG_DATA_HOME', os.path.expanduser('~/.local/share'))
    monkeypatch.setenv('HOME', '/home/ada')
    done = kctl('cluster up --data-dir ../.kubeling')
    layout = Layout.load(data, ENV)
    assert (layout.settings.mounts, layout.settings.devices) == (
        (f'{tmp_path}/src:/src',),
        ('a=1', f'{tmp_path}/gpus.yaml'),
    ), done.err
    assert layout.settings.backup_dir == f'{tmp_path}/saved'
    assert f'--volume-dir {tmp_path}/volumes' in done.flags['node-1']
    assert done.variables['KAPI_AUDIT_LOG_PATH'] == f'{tmp_path}/audit.log'
    assert done.variables['KAPI_TOKEN_AUTH_FILE'] == '/home/ada/tokens'


def test_a_relative_path_is_never_taken_from_the_working_directory(kctl, tmp_path, data):
    touch(tmp_path, 'volumes/claim')
    touch(data, 'kubeling.yaml')
    (data / 'kubeling.yaml').write_text('node: {volume-dir: volumes}')
    done = kctl('cluster up', NAMED)
    assert f'--volume-dir {data}/volumes' in done.flags['node-1']


def test_a_text_in_the_configuration_file_stays_as_it_is_written(kctl, tmp_path, data):
    (tmp_path / 'my.yaml').write_text('name: no\nnodes: 1.0\nnode: {pods: 1e2, labels: {ssd: yes, v: 1.10}}')
    done = kctl('cluster up --config my.yaml')
    assert done.flags, done.err
    assert (Layout.load(data, ENV).settings.name, Layout.load(data, ENV).settings.nodes) == ('no', 1)
    assert (done.variables['KNODE_PODS'], done.variables['KNODE_LABELS']) == ('100', '{"ssd":"yes","v":"1.10"}')


def test_a_configuration_file_in_the_working_directory_is_mentioned_until_it_is_used(kctl, tmp_path):
    (tmp_path / 'kubeling.yaml').write_text('nodes: 1')
    assert '--config kubeling.yaml' in kctl('cluster up').err
    assert kctl('cluster up --config kubeling.yaml').err == kctl('cluster up').err == ''


@pytest.mark.parametrize(('start', 'named'), [('cluster up', 'kctl cluster up`'), ('server', '`kctl server`')])
def test_a_command_for_a_stopped_cluster_says_how_to_start_it(kctl, data, monkeypatch, start, named):
    monkeypatch.delenv('KUBECONFIG', raising=False)
    assert kctl(start).flags
    said = kctl('get pods').err
    assert f'The cluster in {data} is stopped' in said
    assert named in said


def test_restart_stops_the_cluster_and_starts_it_with_its_file_and_new_options(kctl, data, monkeypatch):
    stops = []
    monkeypatch.setattr(down, 'down', lambda layout, *_: stops.append(layout.data))
    assert 'there is no cluster' in kctl('cluster restart').err
    assert kctl('cluster up --stores 1').flags
    assert '--stores 1' in kctl('cluster restart --stores 3').err
    assert stops == []
    (data / 'kubeling.yaml').write_text('machine-programs: refuse')
    assert '--machine-programs refuse' in kctl('cluster restart --nodes 3').flags['node-3']
    assert stops == [data]


@pytest.mark.parametrize('kubeconfig', ['its own', 'merged'])
def test_commands_in_another_directory_find_the_cluster_of_the_kubeconfig(
    kctl, tmp_path, data, monkeypatch, kubeconfig
):
    monkeypatch.setenv('KUBECONFIG', str(data / 'kubeconfig' if kubeconfig == 'its own' else tmp_path / 'mine'))
    assert kctl('cluster up').flags
    assert kctl('cluster kubeconfig --merge').code == 0
    printed = kctl('cluster kubeconfig')
    touch(tmp_path, 'other/.git')
    monkeypatch.chdir('other')
    assert (kctl('cluster kubeconfig').out, printed.err) == (printed.out, '')
    assert 'built-in store' in kctl('store status').out
    assert f'{data} belongs to `kctl cluster up`' in kctl('machines').err
    assert 'there is no cluster' in kctl('cluster kubeconfig --data-dir .kubeling').err
    assert '/other/store-1' in kctl('cluster up').flags['store-1']
    assert kctl('cluster kubeconfig').out != printed.out
    assert kctl(f'--kubeconfig {os.environ["KUBECONFIG"]} cluster kubeconfig').out == printed.out


@pytest.mark.parametrize('line', ['get pods', 'cluster kubeconfig --merge', 'cluster up --config bad', 'apply -f bad'])
def test_a_yaml_error_has_its_file_line_and_column(kctl, tmp_path, monkeypatch, line):
    assert kctl('cluster up').flags
    (tmp_path / 'bad').write_text('clusters:\n\t- name: a\n')
    monkeypatch.setenv('KUBECONFIG', 'bad')
    assert re.fullmatch(
        r'\w+: \S*bad:2:1: found character that cannot start any token; indent with spaces\.?\n', kctl(line).err
    )


@pytest.mark.parametrize('start', ['cluster up', 'server'])
def test_a_private_cluster_gives_its_ranges_to_all_components_at_every_start(kctl, data, machine, start):
    flags = kctl(f'{start} {PRIVATE} --cluster-cidr 10.7.0.0/22 --service-cidr 172.16.8.0/24').flags
    assert f'{PRIVATE} --cluster-cidr 10.7.0.0/22 --service-cidr 172.16.8.0/24' in flags['node-1']
    assert all('--cluster-dns 172.16.8.10' in flags[name] for name in ('node-1', 'manager-1'))
    assert all('--private-ranges 10.7.0.0/22,172.16.8.0/24' in flags[name] for name in ('api-1', 'manager-1'))
    assert kctl(start).flags['node-1'] == flags['node-1']
    for name, addresses in (('api-1', {'172.16.8.1'}), ('node-1', {'10.7.0.1', '10.7.3.1'})):
        certificate = x509.load_pem_x509_certificate((data / 'pki' / f'{name}.crt').read_bytes())
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert addresses <= {*map(str, names.get_values_for_type(x509.IPAddress))}


@pytest.mark.parametrize('start', ['cluster up', 'cluster restart', 'server'])
def test_an_existing_cluster_keeps_its_network(kctl, machine, start):
    assert kctl('cluster up --stores 1 --pod-network loopback').flags
    assert 'holds a cluster with --pod-network loopback. That cannot change' in kctl(f'{start} {PRIVATE}').err


def test_a_private_cluster_is_refused_without_user_namespaces(kctl, machine, monkeypatch):
    monkeypatch.setattr(userns, 'best_user_id_mode', lambda: None)
    assert 'needs user namespaces' in kctl(f'cluster up --sandbox namespaces {PRIVATE}').err
    assert kctl('cluster up').flags


def test_published_ports_and_mounts_are_kept_until_they_are_cleared(kctl, tmp_path, machine):
    with socket.create_server(('127.0.0.1', 0)) as taken:
        ports = f'{taken.getsockname()[1]}:80'
        assert f'is taken by process {os.getpid()}' in kctl(f'cluster up {PRIVATE} --publish {ports}').err
    ports = f'{free_port()}:80'
    assert kctl(f'cluster up {PRIVATE} --publish {ports}@loadbalancer --mount .:/src:ro').flags
    assert f'--publish {ports} --node-mounts {tmp_path}:/src:ro' in kctl('cluster up').flags['node-2']
    assert not re.search('--publish|--node-mounts', kctl('cluster up --publish= --mount=').flags['node-2'])


def test_the_users_own_file_sets_the_defaults_of_new_clusters_only(kctl, tmp_path, machine, monkeypatch):
    def ranges(line):
        return re.findall(r'--cluster-cidr (\S+)', kctl(f'cluster up --stores 1 --nodes 1 {line}').flags['node-1'])

    monkeypatch.setenv('XDG_CONFIG_HOME', str(tmp_path))
    assert ranges('--data-dir old') == ['10.244.0.0/16']
    touch(tmp_path, 'kubeling/kubeling.yaml')
    (tmp_path / 'kubeling/kubeling.yaml').write_text('pod-network: private\ncluster-cidr: 10.7.0.0/16')
    assert ranges('--data-dir new') == ['10.7.0.0/16']
    assert ranges('--data-dir old') == ['10.244.0.0/16']
    assert ranges('--data-dir other --pod-network loopback') == []
    (tmp_path / 'kubeling/kubeling.yaml').write_text('pod-network: loopback\ncluster-cidr: 10.7.0.0/16')
    assert ranges('--data-dir third') == []
    (tmp_path / 'kubeling/kubeling.yaml').write_text('nodes: 3')
    assert 'unknown key nodes; it may have pod-network' in kctl('cluster up').err


@pytest.mark.parametrize(
    ('start', 'line', 'said'),
    [
        ('--pod-network loopback', 'shell true', 'directly. `kctl shell` is for a cluster with private addresses'),
        (PRIVATE, 'shell true', 'does not run; `'),
        (PRIVATE, 'shell --node node-3 true', 'the nodes of this machine are: node-1, node-2'),
    ],
)
def test_a_shell_says_why_it_cannot_enter(kctl, machine, start, line, said):
    assert kctl(f'cluster up --stores 1 {start}').flags
    assert said in kctl(line).err


def test_restart_with_a_published_port_that_is_taken_stops_nothing(kctl, monkeypatch):
    stops = []
    monkeypatch.setattr(down, 'down', lambda *_: stops.append(1))
    assert kctl('cluster up --stores 1').flags
    with socket.create_server(('127.0.0.1', 0)) as taken:
        assert 'is taken' in kctl(f'cluster restart --publish {taken.getsockname()[1]}:80').err
        assert stops == []


@STARTS
def test_a_new_cluster_takes_its_release_from_the_users_file_and_never_moves_down(
    kctl, tmp_path, data, monkeypatch, start
):
    monkeypatch.setenv('XDG_CONFIG_HOME', str(tmp_path))
    touch(tmp_path, 'kubeling/kubeling.yaml')
    (tmp_path / 'kubeling/kubeling.yaml').write_text('kubernetes-version: 1.35\nfeature-gates: [EnvFiles=false]')
    assert 'no gate "Teleport"' in kctl(f'{start} --feature-gates Teleport=true').err
    assert not (data / 'cluster.json').exists()
    assert kctl(start).flags
    assert release.known(Layout(data), ENV) == ReleaseChoice('1.35', ('EnvFiles=false',), is_exact=True)
    assert 'cannot move down to 1.34' in kctl(f'{start} --kubernetes-version 1.34').err
    assert kctl(f'{start} --kubernetes-version 1.36').flags
    requested = request_file(Layout(data).release_file)
    assert requested.exists()
    assert kctl(start).flags
    assert not requested.exists(), 'the request of a start that failed must not move the cluster later'


@pytest.mark.parametrize(
    ('option', 'why'), [('--kubernetes-version=1.33', 'cannot move down'), ('--runtime-config=v1=false', 'turn off')]
)
def test_restart_with_an_impossible_release_stops_nothing(kctl, monkeypatch, option, why):
    stops = []
    monkeypatch.setattr(down, 'down', lambda *_: stops.append(1))
    assert kctl('cluster up --stores 1').flags
    assert why in kctl(f'cluster restart {option}').err
    assert stops == []


def test_the_schema_agrees_with_what_a_start_takes(kctl, data):
    schema = json.loads(kctl('cluster schema').out)
    assert {one.option for one in SETTINGS.values() if one.commands} - schema['properties'].keys() == {'user-ids'}
    validator = jsonschema_rs.validator_for(schema)
    touch(data, 'kubeling.yaml')
    right = (
        '{nodes: 1, stores: 1, kubernetes-version: 1.35, component-pods: true, devices: gpu=1, without: scheduler, '
        'registry-mirror: ["http://a.test"], node: {pods: 250, labels: {a: 1}}, manager: {controllers: "*,-job"}}'
    )
    wrong = ('nodes: 201', 'nodes: [1]', 'nodse: 1', 'pod-network: other', 'from: a', 'node: {pod: 1}', 'node: 3')
    for text in (*wrong, right):
        (data / 'kubeling.yaml').write_text(text)
        done = kctl('cluster up', NAMED)
        errors = [error.message for error in validator.iter_errors(goyaml.load_settings(text))]
        assert bool(errors) == bool(done.code) == (text in wrong), (text, errors, done.err)
