"""How the API server and the user's own programs reach into a cluster with private addresses."""

import base64
import copy
import json
import sys

from kclient.catchup import caught_up
from kcore.contracts.capabilities import TRACED_ROW_START
from kcore.env import Env
from kcore.meta.gvk import SECRETS, SERVICES
from kubeling.cluster.pki import certificates as pki
from kubeling.cluster.pki import credentials
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, World
from tests.support.containers.refusals import AS_UBUNTU
from tests.support.containers.servers import VALIDATING, WEBHOOK, probed, refusal
from tests.support.hush import hushed

INSIDE = """
import json, os, socket, subprocess, sys
nodes = subprocess.check_output(['kubectl', 'get', 'nodes', '-o', 'name'], text=True).split()
print(json.dumps([os.getuid(), os.getcwd(), socket.gethostbyname('kubernetes'), nodes]))
sys.exit(7)
"""


async def test_the_api_server_reaches_pods_cluster_ips_and_the_ports_of_nodes(private_pods, tmp_path):
    pods = private_pods
    authority = pki.Authority(tmp_path, Env.real())
    service = await pods.make(SERVICES, 'w', spec={'selector': {'name': 'w'}, 'ports': [{'port': 443}]})
    address = service['spec']['clusterIP']
    leaf = authority.ensure(credentials.Leaf('pod', 'pod', serves=(f'w.{pods.namespace}.svc', address)))
    await pods.make(SECRETS, 'tls', stringData={'pair': hushed('') + '\n' + ''.join(file.read_text() for file in leaf)})
    container = probed(tcpSocket={'port': 443}) | {'volumeMounts': [{'name': 'v', 'mountPath': '/tls'}]}
    spec = {'image': 'python', 'container': container, 'volumes': [{'name': 'v', 'secret': {'secretName': 'tls'}}]}
    await World.create(pods, 'w', 'python3', '-c', WEBHOOK, **spec)
    await World.create(pods, 'host', 'python3', '-c', WEBHOOK, hostNetwork=True, **spec)
    uncertified = (await pods.ready('w'))['status']['podIP']
    node = (await pods.ready('host'))['spec']['nodeName']
    here = f'namespaces/{pods.namespace}'

    async def proxied(target):
        async with await pods.client.request('GET', f'/api/v1/{target}:443/proxy/') as answer:
            return await answer.text()

    for target in (f'{here}/pods/https:w', f'{here}/pods/https:host', f'nodes/https:{node}'):
        assert await proxied(target) == 'here'
    await caught_up(pods.client)
    assert await proxied(f'{here}/services/https:w') == 'here'
    for way, where, expected in (
        ('service', {'namespace': pods.namespace, 'name': 'w'}, 'service.example.com" denied the request'),
        ('url', f'https://{address}', 'url.example.com" denied the request'),
        ('url', f'https://{uncertified}', 'failed to verify certificate'),
    ):
        hook = {
            'name': f'{way}.example.com',
            'admissionReviewVersions': ['v1'],
            'sideEffects': 'None',
            'clientConfig': {way: where, 'caBundle': base64.b64encode(authority.certificate_pem).decode()},
            'namespaceSelector': {'matchLabels': {'kubernetes.io/metadata.name': pods.namespace}},
            'rules': [{'apiGroups': [''], 'apiVersions': ['v1'], 'operations': ['*'], 'resources': ['configmaps']}],
        }
        await pods.client.create(VALIDATING, {'metadata': {'name': pods.namespace}, 'webhooks': [hook]})
        await until(lambda: refusal(pods), lambda text, expected=expected: expected in text, **PATIENTLY)
        await pods.client.delete(VALIDATING, pods.namespace)


def test_a_shell_has_the_clusters_names_and_api_and_the_users_id_and_passes_on_the_exit_code(private_machine):
    user = copy.copy(private_machine)
    if user.prefix:  # the namespace in which this cluster's ordinary user exists
        supervisor = json.loads((user.data / 'run' / 'supervisor.pid').read_text())['pid']
        user.prefix = ('nsenter', '--user', '--preserve-credentials', f'--target={supervisor}')
        user.prefix += AS_UBUNTU if TRACED_ROW_START in user.printed else ()
    outside = user.run(*user.prefix, sys.executable, '-c', 'import os; print(os.getuid(), os.getcwd())').stdout.split()
    done = user.kctl('shell', f'--data-dir={user.data}', '--', sys.executable, '-c', INSIDE, check=False)
    assert done.returncode == 7, done.stderr
    uid, directory, address, nodes = json.loads(done.stdout)
    assert ([str(uid), directory], nodes) == (outside, ['node/node-1', 'node/node-2'])
    assert address == user.get('service', 'kubernetes')['spec']['clusterIP']
