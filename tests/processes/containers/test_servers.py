"""nginx, redis and postgres by their entry points, and the network between them."""

import asyncio
import base64
import socket
import subprocess

import pytest

from kclient.catchup import caught_up
from kcore.env import Env
from kcore.meta.gvk import PODS, SECRETS, SERVICES
from kubeling.cluster.pki import certificates as pki
from kubeling.cluster.pki import credentials
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, WITHIN_S, World, condition, first, says
from tests.support.containers.servers import VALIDATING, WEBHOOK, patiently, probed, refusal
from tests.support.hush import hushed

PAGE = '<h1>Welcome to nginx!</h1>'


async def ask(address, port, request=b'GET / HTTP/1.0\r\n\r\n'):
    """Send a request from the machine as soon as the port is served, and return the answer."""
    async with asyncio.timeout(WITHIN_S):
        while True:
            try:
                reader, writer = await asyncio.open_connection(address, port)
                try:
                    writer.write(request)
                    return (await reader.read()).decode()
                finally:
                    writer.close()
            except ConnectionError:
                await asyncio.sleep(0.05)


@pytest.mark.needs('busybox', 'nginx')
async def test_replicas_on_one_port_all_serve_and_a_silent_pod_stays_unready(pods):
    pods.kubectl('create', 'deployment', 'web', '--image', pods.registry.image('nginx'), '--replicas=3')
    pods.kubectl('expose', 'deployment', 'web', '--port=8080', '--target-port=80')
    pods.kubectl('rollout', 'status', 'deployment/web')
    await pods.create('silent', 'sleep', '600', image='busybox', container=probed(httpGet={'port': 80}))
    await pods.event('Unhealthy', saying='connection refused')
    addresses = pods.kubectl('get', 'pods', '-l', 'app=web', '-o', 'jsonpath={.items[*].status.podIP}').split()
    script = '; '.join(patiently(f'wget -qO- {where}') for where in (*addresses, 'web:8080'))
    assert pods.sh('silent', script).splitlines() == [PAGE] * 4
    assert condition(await pods.running('silent'), 'Ready') == 'False'
    if pods.machine.is_private:  # these addresses are not the machine's
        return
    service = await pods.client.get(SERVICES, 'web', pods.namespace)
    assert PAGE in await ask(service['spec']['clusterIP'], 8080)
    if 'ip_unprivileged_port_start' not in pods.machine.printed:
        assert PAGE in await ask(addresses[0], 80)
    elif not pods.is_traced:  # only the status says so there
        assert 'port-forward' in await pods.event('PodPortNotServed')


async def test_probes_reach_a_low_port_and_port_forward_the_localhost_of_the_pod(pods):
    probes = probed(httpGet={'port': 80}) | {'startupProbe': {'tcpSocket': {'port': 80}, 'periodSeconds': 1}}
    script = """
import http.server, socket, socketserver, threading
with open('index.html', 'w') as page:
    print('here', file=page)
for address in (('127.0.0.1', 81), ('0.0.0.0', 82), (socket.gethostname(), 80)):
    server = socketserver.ThreadingTCPServer(address, http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever).start()
threading.Event().wait()
"""
    await pods.create('p', 'python3', '-c', script, image='small-python', container=probes)
    await pods.ready('p')
    argv = [pods.machine.kubectl_path, '-n', pods.namespace, 'port-forward', '--address=127.0.0.1', 'p']
    argv += [':81', ':82', ':80']
    pipes = {'stdout': subprocess.PIPE, 'stderr': subprocess.PIPE}
    with subprocess.Popen(argv, env=pods.machine.environment, text=True, **pipes) as forward:
        try:
            *served, only_at_address = [int(forward.stdout.readline().split(':')[1].split()[0]) for _ in range(3)]
            for port in served:
                assert (await ask('127.0.0.1', port)).endswith('here\n')
            with socket.create_connection(('127.0.0.1', only_at_address)) as client:
                client.sendall(b'GET / HTTP/1.0\r\n\r\n')
                assert 'dial tcp 127.0.0.1:80: connect: connection refused' in forward.communicate(timeout=30)[1]
        finally:
            forward.kill()


async def test_why_says_on_which_address_and_port_a_program_listens(pods):
    script = 'import socket, sys, time; s = socket.create_server((sys.argv[1], 8080)); time.sleep(600)'
    for name, address in (('local', '127.0.0.1'), ('open', '0.0.0.0')):
        probe = probed(tcpSocket={'port': 8080})
        await pods.create(name, 'python3', '-c', script, address, image='small-python', container=probe)
    await pods.ready('open')
    pods.kubectl('label', 'pod', 'open', 'app=open')
    pods.kubectl('expose', 'pod', 'open', '--port=80')

    async def summary(resource, name):
        answer = await pods.client.request('GET', f'/kubeling/why{resource.path(pods.namespace, name)}')
        return (await answer.json())['summary']

    async def explained():
        return 'probe fails: the program listens on 127.0.0.1 only' in await summary(PODS, 'local')

    await until(explained)
    assert 'the pod listens on port 8080, but not on 80' in await summary(SERVICES, 'open')


async def test_a_pod_reaches_the_api_with_its_service_account(pods):
    script = """
import os, ssl, urllib.request as u
home = '/var/run/secrets/kubernetes.io/serviceaccount'
for host in ('kubernetes.default.svc', '{KUBERNETES_SERVICE_HOST}:{KUBERNETES_SERVICE_PORT}'.format(**os.environ)):
    request = u.Request(f'https://{host}/api', headers={'Authorization': 'Bearer ' + open(f'{home}/token').read()})
    print(u.urlopen(request, context=ssl.create_default_context(cafile=f'{home}/ca.crt')).status)
"""
    found = await pods.output('p', 'python3', '-c', script, image='small-python', securityContext={'runAsUser': 1000})
    assert found.split() == ['200', '200']


PSQL = 'psql -U postgres -tAqc'
DATABASES = {
    'redis': ('/data', 6379, 'redis-cli set k kept && redis-cli save', 'redis-cli get k'),
    'postgres': (
        '/var/lib/postgresql/data',
        5432,
        f'{PSQL} "create table t as select \'kept\' k"',
        f'{PSQL} "select k from t"',
    ),
}


@pytest.mark.parametrize('image', [pytest.param(n, marks=pytest.mark.needs('busybox', 'gosu', n)) for n in DATABASES])
async def test_a_database_keeps_its_data_in_a_volume_over_a_new_pod(pods, image):
    path, port, write, read = DATABASES[image]
    container = {
        'env': [{'name': 'POSTGRES_PASSWORD', 'value': 'x'}],
        'volumeMounts': [{'name': 'v', 'mountPath': path}],
        **probed(tcpSocket={'port': port}),
    }
    volumes = [{'name': 'v', 'hostPath': {'path': f'{pods.host_path()}/data'}}]
    for command in (write, read):
        await pods.create('db', image=image, container=container, volumes=volumes, terminationGracePeriodSeconds=30)
        assert first(await pods.ready('db'))['restartCount'] == 0
        answer = pods.sh('db', patiently(command))
        assert (pods.uid_of('db', '1'), pods.sh('db', 'id -u')) == (999, '0')
        await pods.delete('db')
    assert answer == 'kept'


@pytest.mark.needs('busybox', 'redis', 'gosu')
async def test_connections_between_pods_outlive_the_agents_also_through_a_service(pods):
    await pods.create('db', image='redis', container=probed(tcpSocket={'port': 6379}), nodeName='node-1')
    await pods.make(SERVICES, 'db', spec={'selector': {'name': 'db'}, 'ports': [{'port': 80, 'targetPort': 6379}]})
    address = (await pods.ready('db'))['status']['podIP']
    script = f"""{patiently('echo quit | nc db 80')}; touch /in
        tail -f /in | nc {address} 6379 & tail -f /in | nc db 80 & echo incr n >> /in; wait"""
    await pods.create('p', 'sh', '-c', script, image='busybox', nodeName='node-2')
    await pods.running('p')
    await says(pods, 'p', ':2')
    for node in ('node-1', 'node-2'):
        pods.machine.kill(node)
    for node in ('node-1', 'node-2'):  # a new pod shows that the agent is back
        await pods.idle(node, nodeName=node)
    pods.sh('p', 'echo incr n >> /in')
    await says(pods, 'p', ':4')
    await caught_up(pods.client)
    assert pods.sh('p', 'echo quit | nc db 80') == '+OK'
    assert pods.sh('db', f'echo quit | nc db.{pods.namespace} 80') == '+OK', 'a pod reaches itself by its Service'


async def test_the_api_server_reaches_a_low_port_as_a_proxy_and_as_the_client_of_a_webhook(pods, tmp_path):
    authority, stranger = (pki.Authority(tmp_path / name, Env.real()) for name in 'ab')
    leaf = authority.ensure(credentials.Leaf('pod', 'pod', serves=(f'w.{pods.namespace}.svc',)))
    await pods.make(SECRETS, 'tls', stringData={'pair': hushed('') + '\n' + ''.join(file.read_text() for file in leaf)})
    container = probed(tcpSocket={'port': 443}) | {'volumeMounts': [{'name': 'v', 'mountPath': '/tls'}]}
    volumes = [{'name': 'v', 'secret': {'secretName': 'tls'}}]
    await World.create(pods, 'w', 'python3', '-c', WEBHOOK, image='python', container=container, volumes=volumes)
    await pods.make(SERVICES, 'w', spec={'selector': {'name': 'w'}, 'ports': [{'port': 443}]})

    async def proxied(plural):
        path = f'/api/v1/namespaces/{pods.namespace}/{plural}/https:w:443/proxy/'
        async with await pods.client.request('GET', path) as answer:
            return await answer.text()

    await pods.ready('w')
    assert await proxied('pods') == 'here'
    await until(lambda: proxied('services'), lambda text: text == 'here', **PATIENTLY)
    for trusted, words in ((stranger, 'failed to verify certificate'), (authority, 'denied the request: not today')):
        bundle = base64.b64encode(trusted.certificate_pem).decode()
        hook = {
            'name': 'low.example.com',
            'admissionReviewVersions': ['v1'],
            'sideEffects': 'None',
            'clientConfig': {'service': {'namespace': pods.namespace, 'name': 'w'}, 'caBundle': bundle},
            'namespaceSelector': {'matchLabels': {'kubernetes.io/metadata.name': pods.namespace}},
            'rules': [{'apiGroups': [''], 'apiVersions': ['v1'], 'operations': ['*'], 'resources': ['configmaps']}],
        }
        await pods.client.create(VALIDATING, {'metadata': {'name': pods.namespace}, 'webhooks': [hook]})
        await until(lambda: refusal(pods), lambda text, words=words: words in text, **PATIENTLY)
        await pods.client.delete(VALIDATING, pods.namespace)
