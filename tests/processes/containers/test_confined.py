"""Stand-ins and the API server's proxy work in a namespace that enforces the level `restricted`."""

from kcore.contracts.programs import ENFORCE_LABEL
from kcore.env import Env
from kcore.meta.gvk import NAMESPACES, SECRETS
from kubeling.cluster.pki import certificates as pki
from kubeling.cluster.pki import credentials
from tests.support.conformance.pods import says
from tests.support.hush import hushed
from tests.support.tenants.world import RESTRICTED

HARDENED = {'securityContext': {**RESTRICTED, 'readOnlyRootFilesystem': True}}
SERVER = """
import os, socket, ssl, sys
print(os.path.exists(sys.argv[1]), os.access(os.__file__, os.W_OK))
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain('/tls/pair')
server = tls.wrap_socket(socket.create_server(('', 443)), server_side=True)
print('listening', flush=True)
while True:
    with server.accept()[0] as client:
        if b'Upgrade: websocket' in client.recv(65536):
            client.sendall(b'HTTP/1.1 101 OK\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n')
        else:
            client.sendall(b'HTTP/1.1 200 OK\\r\\nContent-Length: 6\\r\\n\\r\\nsecure')
"""


async def test_stand_in_images_serve_without_seeing_the_files_of_the_machine(pods, tmp_path):
    await pods.client.patch(NAMESPACES, pods.namespace, {'metadata': {'labels': {ENFORCE_LABEL: 'restricted'}}})
    leaf = pki.Authority(tmp_path / 'pki', Env.real()).ensure(credentials.Leaf('pod', 'pod'))
    pair = ''.join(file.read_text() for file in leaf)
    await pods.make(SECRETS, 'files', stringData={'index.html': hushed('mine'), 'pair': pair})
    volumes = [{'name': 'v', 'secret': {'secretName': 'files'}}]

    def with_volume(path, **more):
        return {**HARDENED, 'volumeMounts': [{'name': 'v', 'mountPath': path}], **more}

    site = with_volume('/usr/share/nginx/html', readinessProbe={'tcpSocket': {'port': 80}, 'periodSeconds': 1})
    await pods.create('site', image='docker.io/nginx', container=site, volumes=volumes)
    argv = ('python', '-c', SERVER, str(pods.machine.data))
    await pods.create('tls', *argv, image='docker.io/python', container=with_volume('/tls'), volumes=volumes)
    await pods.ready('site')
    await pods.running('tls')
    assert await says(pods, 'tls', 'listening') == 'False False\nlistening\n'

    async def proxied(name, **headers):
        path = f'/api/v1/namespaces/{pods.namespace}/pods/{name}/proxy/'
        async with await pods.client.request('GET', path, headers=headers) as answer:
            return answer.status, '' if answer.status == 101 else await answer.text()

    assert await proxied('site:80') == (200, hushed('mine'))
    assert await proxied('https:tls:443') == (200, 'secure')
    assert await proxied('https:tls:443', Connection='Upgrade', Upgrade='websocket') == (101, '')
    status, text = await proxied('site:81')
    assert status == 503, text
    assert 'connection refused' in text
