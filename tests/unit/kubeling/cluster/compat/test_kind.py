"""`kctl kind` without processes: its configuration file, the user's kubeconfig, and what it prints."""

import os
import random
from pathlib import Path

import pytest

from kcore import goyaml
from kubeling.cluster.compat.kind import clusters, config, create, kubeconfig
from kubeling.cluster.compat.kind.plan import NO_BALANCERS, ROLE
from kubeling.cluster.errors import ClusterError
from tests.support.kubeling.kind import ENV, kind, planned

__all__ = ['kind']

FULL = """
nodes:
- labels: {ssd: true, on: 1.10}
  image: registry.example:5000/node:v1.35.1@sha256:0a
  extraPortMappings: [{containerPort: 80, hostPort: 8080}, {containerPort: 53, hostPort: 5353, protocol: udp}]
  extraMounts: &mounts [{hostPath: /a, containerPath: /b, readOnly: true}]
- {<<: {role: worker}, extraMounts: *mounts, labels: }
- role: worker
  extraMounts: *mounts
  kubeadmConfigPatches:
  - "{kind: JoinConfiguration, nodeRegistration: {kubeletExtraArgs: [{name: node-labels, value: 'a=b,c=d'}]}}"
networking: {apiServerPort: 7443, podSubnet: 10.9.0.0/16}
"""
THEIRS = {
    'apiVersion': 'v1', 'kind': 'Config', 'current-context': 'work', 'preferences': {'colors': True},
    'clusters': [{'name': 'work', 'cluster': {'server': 'https://127.0.0.1:1', 'certificate-authority': '../ca'}}],
    'contexts': [{'name': 'work', 'context': {'cluster': 'work', 'user': 'yes', 'namespace': '007'}}],
    'users': [{'name': 'yes', 'user': {'exec': {'command': 'login', 'args': ['1e3', '2026-01-01', 'é']}}}],
}  # fmt: skip


def test_a_configuration_becomes_nodes_and_options():
    found, warnings = planned(FULL.replace('\n', '\r\n'))
    assert not warnings
    assert [(node.name, node.labels, node.is_tainted) for node in found.nodes] == [
        ('k-control-plane', {'ssd': 'true', 'on': '1.10', ROLE: '', NO_BALANCERS: ''}, True),
        ('k-worker', {}, False),
        ('k-worker2', {'a': 'b', 'c': 'd'}, False),
    ]
    assert found.release == '1.35'
    assert found.settings.by_name == {
        'published': ('127.0.0.1:8080:80/tcp', '127.0.0.1:5353:53/udp'),
        'mounts': ('/a:/b:ro',),
        'port_base': 7440,
        'pod_range': '10.9.0.0/16',
    }


def test_a_single_node_takes_pods_and_the_flag_replaces_its_image():
    found, warnings = planned('nodes: [{image: "kindest/node:v1.35.0"}]', 'kindest/node:v1.25.3')
    assert [(node.labels, node.is_tainted) for node in found.nodes] == [({ROLE: ''}, False)]
    assert found.release == '1.33'
    assert 'v1.25.3 asks for Kubernetes 1.25' in warnings[0]


@pytest.mark.parametrize(
    ('text', 'named'),
    [
        ('containerdConfigPatches: [x = 1]', 'containerdConfigPatches: x is ignored'),
        ('kubeadmConfigPatchesJSON6902: [{patch: "[{op: remove, path: /a}]"}]', 'JSON6902: remove of /a'),
        ('kubeadmConfigPatches: ["{kind: K, apiServer: {extraArgs: {v: 4}}}"]', 'apiServer.extraArgs.v of K'),
        ('networking: {disableDefaultCNI: true}', 'disableDefaultCNI'),
        ('networking: {kubeProxyMode: none}', 'kubeProxyMode'),
        ('networking: {apiServerAddress: 127.0.0.2}', 'apiServerAddress'),
        ('nodes: [{extraPortMappings: [{containerPort: 1, hostPort: 1, listenAddress: "::1"}]}]', 'not on ::1'),
        ('networking: {dnsSearch: []}', 'dnsSearch'),
        ('nodes: [{image: "my/node:latest"}]', 'my/node:latest'),
        ('nodes: [{image: "n:v1.34.0"}, {image: "n:v1.35.0"}]', 'all nodes get that of n:v1.35.0'),
        ('nodes: [{extraPortMappings: [{containerPort: 80}]}]', 'no hostPort'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: /b, propagation: Bidirectional}]}]', 'propagation'),
        ('name: a\n---\nname: b', 'all but the first document'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: /b, selinuxRelabel: true}]}]', 'selinuxRelabel'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: /etc/containerd/certs.d/}]}]', '--registry-mirror'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: /usr/local/share/ca-certificates/a.crt}]}]', 'SSL_CERT'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: /var/lib/kubelet/config.json}]}]', '.docker/config'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: /var/local-path-provisioner}]}]', 'KNODE_VOLUME_DIR'),
    ],
)
def test_what_is_not_honoured_is_named(text, named):
    [warning] = planned(text)[1]
    assert named in warning


@pytest.mark.parametrize(
    ('text', 'said'),
    [
        ('nodes: [{lables: {}}]', r'kind.yaml: nodes\[0\].lables: kind has no such field'),
        ('nodes: [{}]\nnodes: [{}]', 'kind.yaml:4:1: key "nodes" is repeated'),
        ('nodes: [{role: master}]', r"nodes\[0\].role: .*'control-plane' or 'worker'"),
        ('nodes: [{role: worker}]', 'at least one control-plane'),
        ('nodes: [{labels: {a: b c}}]', r"nodes\[0\].labels: 'b c'"),
        ('name:\n' + '- ' * 1000, 'nested too deeply'),
        ('nodes: [', 'kind.yaml:4:1: '),
        ('nodes: [' + '{},' * 201 + ']', 'the limit is 200'),
        ('#' * config.BYTES_MAX, 'larger than 1 MiB'),
        ('networking: {ipFamily: ipv5}', 'ipFamily'),
        ('networking: {apiServerPort: 443}', 'apiServerPort must be between 1027'),
        ('nodes: [{extraPortMappings: [{containerPort: 1, hostPort: 1, listenAddress: "x"}]}]', 'listenAddress'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: /b}, {hostPath: c, containerPath: /b/}]}]', 'two sour'),
        ('nodes: [{extraMounts: [{hostPath: a, containerPath: "/b:ro"}]}]', 'no colon'),
    ],
    ids=lambda text: text[:40],
)
def test_a_wrong_configuration_is_refused_with_its_field(text, said):
    with pytest.raises(ClusterError, match=said):
        planned(text)


def test_a_damaged_configuration_is_refused_or_planned():
    rng = random.Random(1)
    words = FULL.split(' ')
    taken = 0
    for _ in range(50):
        changed = words.copy()
        changed[rng.randrange(len(words))] = rng.choice([*words, '[]', '{}', '~', '-1', '"\\0"'])
        try:
            taken += bool(planned(' '.join(changed)))
        except ClusterError:
            continue
    assert 0 < taken < 50


def test_the_ip_family_and_both_subnets_are_applied():
    found, warnings = planned('networking: {ipFamily: dual, podSubnet: "fd11::/56,10.1.0.0/16"}')
    values = found.settings.values
    assert (values.ip_family, values.pod_range, warnings) == ('dual', 'fd11::/56,10.1.0.0/16', [])


def test_empty_values_of_a_template_mean_what_they_mean_in_kind():
    found, warnings = planned('networking: {ipFamily: "", apiServerAddress: ""}\nnodes: [{labels: {a: }}]\n---\n')
    assert (found.nodes[0].labels, warnings) == ({'a': '', ROLE: ''}, [])


def test_a_mount_may_begin_at_home_and_a_missing_source_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(create, 'has_sandbox', lambda settings: True)
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.chdir(tmp_path)
    Path('data').mkdir()
    mounts = '[{hostPath: ~/data, containerPath: /a}, {hostPath: "${HOME}/data", containerPath: /b}]'
    found, warnings = planned(f'nodes: [{{extraMounts: {mounts}}}]')
    assert create.settings_of(found, warnings.append).values.mounts[0] == f'{tmp_path}/data:/a'
    [warning] = warnings
    assert f'{tmp_path}/${{HOME}}/data does not exist' in warning
    assert 'variables are not expanded' in warning


def test_a_port_that_needs_root_moves_up_and_the_warning_names_the_sysctl(monkeypatch):
    def bind(_socket, address):
        if address[1] < 1024:
            raise PermissionError

    monkeypatch.setattr(create, 'has_sandbox', lambda settings: True)
    monkeypatch.setattr(create.socket.socket, 'bind', bind)
    ports = '[{containerPort: 80, hostPort: 80}, {containerPort: 443, hostPort: 8443}]'
    found, warnings = planned(f'nodes: [{{extraPortMappings: {ports}}}]')
    published = create.settings_of(found, warnings.append).values.published
    assert [create.PublishedPort.parse(text)[1:3] for text in published] == [(20080, 80), (8443, 443)]
    assert '20080 is used; `sudo sysctl -w net.ipv4.ip_unprivileged_port_start=0`' in warnings[-1]


def test_without_any_sandbox_the_cluster_has_loopback_addresses(monkeypatch):
    monkeypatch.setattr(create, 'has_sandbox', lambda settings: False)
    warnings: list[str] = []
    options = create.settings_of(planned('networking: {podSubnet: 10.9.0.0/16}')[0], warnings.append).by_name
    assert (options['pod_network'], options.get('pod_range'), len(warnings)) == ('loopback', None, 1)
    mounting, _ = planned('nodes: [{extraMounts: [{hostPath: a, containerPath: /b}]}]')
    with pytest.raises(ClusterError, match='extraMounts need user namespaces'):
        create.settings_of(mounting, warnings.append)


def test_names_go_to_standard_output_and_remarks_do_not(kind, monkeypatch):
    assert kind('get clusters').out == 'one\n'
    assert 'is stopped' in kind('get clusters').err
    assert kind('-q get clusters') == kind('get -v=3 clusters --quiet') == ('one\n', '')
    assert kind('get nodes') == ('', 'No kind nodes found for cluster "kind".\n')
    monkeypatch.setenv('KIND_CLUSTER_NAME', 'one')
    assert kind('get nodes').out == kind('get nodes -A -n=x').out == 'one-control-plane\none-worker\n'
    assert goyaml.load(kind('get kubeconfig').out)['kind'] == 'Config'
    assert goyaml.load(kind('get kubeconfig').out)['contexts'] == [
        {'name': 'kind-one', 'context': {'cluster': 'kind-one', 'user': 'kind-one'}}
    ]
    assert kind('version').out.split()[:2] == ['kind', f'v{kind("version -q").out.strip()}']
    assert 'not a valid cluster name' in kind('delete cluster --name ..', 1).err
    assert 'Deleted clusters: ["one"]' in kind('delete clusters --all').err
    assert kind('delete cluster').err == 'Deleting cluster "one" ...\n'
    assert kind('get clusters') == ('', 'No kind clusters found.\n')


def test_merging_and_deleting_lose_nothing_of_a_kubeconfig(kind, monkeypatch):
    Path('real').write_bytes(b'\xef\xbb\xbf' + goyaml.dump(THEIRS).replace('\n', '\r\n').encode())
    Path('link').symlink_to('real')
    monkeypatch.setenv('KUBECONFIG', 'missing:link:other')
    kind('export kubeconfig --name one')
    merged = goyaml.load(Path('real').read_bytes())
    assert merged['current-context'] == merged['users'][1]['name'] == 'kind-one'
    merged['contexts'][1]['context']['namespace'] = 'mine'
    Path('real').write_text(goyaml.dump(merged))
    kind('export kubeconfig --name one')
    assert goyaml.load(Path('real').read_bytes()) == merged
    kind('delete cluster --name one')
    assert goyaml.load(Path('real').read_bytes()) == THEIRS | {'current-context': ''}
    assert sorted(os.listdir()) == ['.local', 'link', 'real']


@pytest.mark.parametrize(
    ('text', 'said'),
    [
        (goyaml.dump(THEIRS).replace('work', 'kind-one'), 'of another cluster'),
        ('users: [{name: kind-one}]', 'of another cluster'),
        ('clusters: x', 'is not a kubeconfig'),
        ('users: []\n---\nusers: []', 'is not a kubeconfig'),
    ],
    ids=['the real kind', 'a user', 'no list', 'two documents'],
)
def test_a_kubeconfig_that_would_lose_something_is_left_alone(kind, text, said):
    Path('file').write_text(text)
    assert said in kind('export kubeconfig -n one --kubeconfig file', 1).err
    kind('delete cluster -n one --kubeconfig=file')
    assert said in kind('create cluster -n one --kubeconfig=file', 1).err
    assert Path('file').read_text() == text
    assert not clusters.names(ENV)


def test_a_pipe_is_no_kubeconfig(kind):
    os.mkfifo('pipe')
    assert 'not a regular file' in kind('export kubeconfig -n one --kubeconfig pipe', 1).err
    assert kubeconfig.target('') == Path.home().resolve() / '.kube/config'


def test_exported_logs_follow_no_link_of_a_pod(kind):
    pod = clusters.data_of('one') / 'node-2/log/pods/p'
    pod.mkdir(parents=True)
    (pod / '0.log').write_text('line')
    (pod / '1.log').symlink_to(clusters.data_of('one') / 'kubeconfig')
    (pod / 'up').symlink_to(clusters.data_of('one'))
    os.mkfifo(pod / '2.log')
    assert kind('export logs out -n one').out == 'out\n'
    assert [str(path) for path in Path('out').rglob('*') if not path.is_dir()] == ['out/one-worker/pods/p/0.log']


def test_a_context_that_leads_nowhere_is_replaced(kind):
    Path('file').write_text('contexts: [{name: kind-one, context: {cluster: one, user: one}}]')
    kind('export kubeconfig -n one --kubeconfig file')
    assert goyaml.load(Path('file').read_bytes())['contexts'][0]['context']['cluster'] == 'kind-one'


def test_no_cluster_is_created_for_a_kubeconfig_that_cannot_be_written(kind, monkeypatch):
    monkeypatch.setattr(os, 'access', lambda path, mode: False)
    monkeypatch.setattr(create, 'create', pytest.fail)
    assert 'cannot be written in' in kind('create cluster --kubeconfig folder/file', 1).err


@pytest.mark.parametrize('line', ['get --name one nodes', '-v4 -n one get -q nodes', '--name=one get nodes -v 4'])
def test_flags_may_come_before_their_verb(kind, line):
    assert kind(line).out == 'one-control-plane\none-worker\n'


def test_a_built_node_image_stands_for_its_release(kind):
    kind('build node-image --type url --image=mine https://example.test/v1.34.2-rc.0/server.tar.gz')
    assert planned('', 'mine:latest')[0].release == '1.34'
    assert 'cannot run a build of Kubernetes' in kind('build node-image ./kubernetes', 1).err


def test_the_program_replaces_only_itself(kind):
    assert kind('install bin') == kind('install bin')
    Path('bin/kind').write_text('the real one')
    assert 'Kubeling did not write it' in kind('install bin', 1).err
