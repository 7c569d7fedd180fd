"""What the set-up scripts of projects do with a new cluster of kind."""

import json
import re
from collections.abc import Iterator

import pytest

from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster
from tests.support.kubeling.kind import HEAD
from tests.support.registry.content import Entry
from tests.support.registry.server import RegistryServer

pytestmark = pytest.mark.needs('userns')
CONFIG = """
networking: {apiServerPort: PORT}
kubeadmConfigPatches:
- |
  kind: ClusterConfiguration
  networking: {serviceSubnet: 10.77.0.0/16, dnsDomain: c7.test}
  apiServer: {extraArgs: {service-account-key-file: /etc/kubernetes/pki/sa.pub}}
containerdConfigPatches:
- |
  [plugins.cri.registry]
  mirrors."localhost:PORT".endpoint = ["http://MIRROR"]
  configs."MIRROR".auth = {username = "me", password = "own"}
nodes:
- extraMounts: [{hostPath: FOLDER/one, containerPath: /data}]
- {role: worker, extraMounts: [{hostPath: FOLDER/two, containerPath: /data}]}
"""
PROBE = """
import socket, ssl, urllib.request
print(socket.gethostbyname('kubernetes.default.svc.c7.test'), socket.gethostbyname('kube-dns.kube-system'))
print(socket.gethostbyname('api.test'))
trust = ssl.create_default_context(cafile='/var/run/secrets/kubernetes.io/serviceaccount/ca.crt')
url = 'https://kind-control-plane:6443/api/v1/namespaces/kube-public/configmaps/cluster-info'
open('/mnt/info', 'wb').write(urllib.request.urlopen(url, context=trust).read())
"""


@pytest.fixture(scope='module')
def kind(tmp_path_factory, port_bases) -> Iterator[LocalCluster]:
    folder = tmp_path_factory.mktemp('kind')
    shell = LocalCluster(folder / 'shell', next(port_bases))
    shell.use_default_kubeconfig()
    shell.settings |= {'XDG_DATA_HOME': str(folder), 'KUBELING_IMAGE_SOURCES': 'catalogue,registry'}
    with RegistryServer() as mirror:
        mirror.content.image('app', '1', [[Entry('a')]])
        mirror.manners.auth = 'basic'
        mirror.manners.login = ('me', 'own')
        config = CONFIG.replace('PORT', str(shell.port_base + 3)).replace('MIRROR', mirror.address)
        shell.kctl('kind', 'create', 'cluster', '--config=-', stdin=HEAD + config.replace('FOLDER', str(folder)))
        try:
            assert shell.get('events', '-A', '--field-selector=type=Warning')['items'] == []
            yield shell
        finally:
            shell.kctl('kind', 'delete', 'cluster')


def create(kind: LocalCluster, what: str, name: str, spec: dict) -> None:
    manifest = {'apiVersion': 'v1', 'kind': what, 'metadata': {'name': name}, 'spec': spec}
    kind.kctl('create', '-f', '-', stdin=json.dumps(manifest))


def final_log(kind: LocalCluster, pod: str) -> str:
    """The log of a pod that has succeeded, or else of its last attempt."""
    kind.kctl('wait', '--for=jsonpath={.status.phase}=Succeeded', f'pod/{pod}', '--timeout=40s', check=False)
    return kind.kctl('logs', pod).stdout


def test_the_pods_of_the_system_are_ready_without_a_process_and_follow_their_component(kind):
    data = kind.data.parent / 'kubeling/kind/kind'
    waited = kind.kctl('wait', '--for=condition=Ready', 'pods', '--all', '-n', 'kube-system').stdout
    for name in ('coredns-', 'kindnet-', 'kube-proxy-', 'etcd-kind-control-plane', 'kube-scheduler-kind-control-plane'):
        assert f'pod/{name}' in waited
    assert not list(data.glob('node-1/pods/*'))
    assert re.search('^kind-worker +running', kind.kctl('cluster', 'status', f'--data-dir={data}').stdout, re.MULTILINE)
    kind.kctl('cluster', 'kill', 'kind-control-plane', f'--data-dir={data}')
    restarted = '--for=jsonpath={.status.containerStatuses[0].restartCount}=1'
    kind.kctl('wait', restarted, 'pods', '-l', 'k8s-app=kube-dns', '-n', 'kube-system')
    assert 'agent serves' in kind.kctl('logs', 'deployment/coredns', '-n', 'kube-system').stdout


def test_a_pod_finds_the_names_the_api_a_volume_and_the_mount_of_its_node(kind):
    coredns = kind.get('configmap', 'coredns', '-n', 'kube-system')['data']['Corefile']
    assert 'kubernetes c7.test' in coredns
    change = {'data': {'Corefile': coredns.replace('ready', 'rewrite name api.test kubernetes.default.svc.c7.test')}}
    kind.kctl('patch', 'configmap', 'coredns', '-n', 'kube-system', '-p', json.dumps(change))
    for verb in ('restart', 'status'):
        kind.kctl('rollout', verb, 'deployment/coredns', '-n', 'kube-system')
    assert kind.get('storageclass', 'standard')['provisioner'] == 'rancher.io/local-path'
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    create(kind, 'PersistentVolumeClaim', 'claim', claim)
    volumes = [
        {'name': 'a', 'hostPath': {'path': '/data'}},
        {'name': 'b', 'persistentVolumeClaim': {'claimName': 'claim'}},
    ]
    container = {'name': 'c', 'image': 'python:3', 'command': ['python3', '-c', PROBE]}
    container['volumeMounts'] = [{'name': 'a', 'mountPath': '/mnt'}]
    create(kind, 'Pod', 'probe', {'containers': [container], 'volumes': volumes, 'restartPolicy': 'OnFailure'})
    assert final_log(kind, 'probe') == '10.77.0.1 10.77.0.10\n10.77.0.1\n'
    server = 'server: https://kind-control-plane:6443'
    assert server in (kind.data.parent / 'two/info').read_text()
    assert server in kind.kctl('kind', 'get', 'kubeconfig', '--internal').stdout


def test_a_pull_takes_the_mirror_and_the_login_of_the_configuration(kind):
    create(
        kind,
        'Pod',
        'pull',
        {'containers': [{'name': 'c', 'image': f'localhost:{kind.port_base + 3}/app:1'}], 'restartPolicy': 'Never'},
    )

    def outcome() -> str:
        events = kind.get('events', '--field-selector=involvedObject.name=pull')['items']
        return ' '.join(event['message'] for event in events if event['reason'] in ('Pulled', 'Failed'))

    assert 'Successfully pulled' in until_sync(outcome)


def test_a_pod_reaches_the_api_of_a_second_cluster(kind, port_bases):
    other = '--name=other', f'--kubeconfig={kind.data.parent}/other'
    config = f'{HEAD}networking: {{apiServerPort: {next(port_bases) + 3}}}'
    kind.kctl('kind', 'create', 'cluster', *other, '--config=-', stdin=config)
    try:
        script = "import ssl; print(ssl.get_server_certificate(('other-control-plane', 6443)), end='')"
        container = {'name': 'c', 'image': 'python:3', 'command': ['python3', '-c', script]}
        create(kind, 'Pod', 'visitor', {'containers': [container], 'restartPolicy': 'OnFailure'})
        assert final_log(kind, 'visitor') == (kind.data.parent / 'kubeling/kind/other/pki/api-1.crt').read_text()
    finally:
        kind.kctl('kind', 'delete', 'cluster', *other)
