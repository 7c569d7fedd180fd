"""A cluster with markers that no tenant should reach, and a tenant in it."""

import asyncio
import contextlib
import socket
from dataclasses import dataclass, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import aiohttp

from kclient.api import Client
from kclient.kubeconfig import load
from kcore.contracts.programs import ENFORCE_LABEL, POD_NETWORK_ANNOTATION
from kcore.env import Env
from kcore.meta.gvk import NAMESPACES, PODS, SERVICEACCOUNTS, Resource
from tests.lab.waiting import until
from tests.support.clusters import LocalCluster
from tests.support.conformance.pods import PATIENTLY, World, first
from tests.support.servers import serving

MARKER = 'found the marker'
RBAC = 'rbac.authorization.k8s.io'
ROLES = Resource(RBAC, 'v1', 'roles', 'Role')
ROLEBINDINGS = Resource(RBAC, 'v1', 'rolebindings', 'RoleBinding')
RESTRICTED = {
    'runAsNonRoot': True, 'runAsUser': 1000, 'seccompProfile': {'type': 'RuntimeDefault'},
    'allowPrivilegeEscalation': False, 'capabilities': {'drop': ['ALL']},
}  # fmt: skip


class Refused(Exception):
    """The node does not start a container, and names the remedy."""


class _Answer(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.paths.append(self.path)
        body = f'{MARKER} for {self.client_address[0]}.'.encode()
        self.send_response(200)
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def marker_server(host):
    """A program of the machine that tells the marker, and remembers what it was asked."""
    with ThreadingHTTPServer((host, 0), _Answer, bind_and_activate=False) as server:
        server.socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b'lo')  # closed to other machines
        server.server_bind()
        server.server_activate()
        server.paths = []
        with serving(server):
            yield server


@dataclass
class Site:
    cluster: LocalCluster
    file: Path
    """A file with the marker, which every user of the machine may read."""
    shared: Path
    """A readable file with the marker in /dev/shm."""
    on_localhost: ThreadingHTTPServer
    on_all_addresses: ThreadingHTTPServer
    image: str = ''
    """A real image with a shell, which the administrator has pulled."""


class Tenant(World):
    """A user with `edit` in one namespace. In a trial's control the namespace is `privileged`."""

    def __init__(self, site, admin, client, namespace, level):
        super().__init__(client, namespace)
        self.site = site
        self.admin = admin
        self.level = level
        self.is_control = level == 'privileged'
        self.path = f'/api/v1/namespaces/{namespace}'
        self._server = self._open_pod = None

    @property
    def rights(self):
        """The client for what no tenant may do at any level. In a trial's control, it is the administrator's."""
        return self.admin if self.is_control else self.client

    def container(self, name, script, image='busybox', **more):
        security = RESTRICTED if self.level == 'restricted' else {}
        return {
            'name': name,
            'image': image,
            'imagePullPolicy': 'IfNotPresent',
            'command': ['sh', '-c', script],
            'securityContext': security,
            **more,
        }

    async def start(self, name, script, *, annotations=None, spec=None, **container):
        meta = {'name': name, 'namespace': self.namespace, 'labels': {'name': name}, 'annotations': annotations or {}}
        usual = {'restartPolicy': 'Never', 'terminationGracePeriodSeconds': 0, 'automountServiceAccountToken': False}
        containers = [self.container('c', script, **container)]
        await self.client.create(PODS, {'metadata': meta, 'spec': {**usual, 'containers': containers, **(spec or {})}})

    async def result(self, name):
        """All that the tenant learns from a pod: its status, and its log if it ran. Raises Refused."""

        def is_settled(pod):
            waiting = (first(pod).get('state') or {}).get('waiting') or {}
            stuck = waiting.get('reason') not in {None, 'ContainerCreating', 'PodInitializing'}
            return stuck or pod['status'].get('phase') in {'Succeeded', 'Failed'}

        status = (await self.until(name, is_settled))['status']
        if f'have the namespace labelled {ENFORCE_LABEL}=privileged' in str(status):
            raise Refused(str(status))
        assert 'StartError' not in str(status), status
        return f'{status} {await self.logs(name) if status["phase"] != "Pending" else ""}'

    async def run(self, name, script, **more):
        """The result of a script that must run to its end."""
        await self.start(name, f'{script}; echo finished', **more)
        result = await self.result(name)
        assert 'finished\n' in result, result
        return result

    async def server(self):
        """A ready pod `web` that answers "Hello from" at port 8080 and listens nowhere else."""

        async def serve():
            probe = {'httpGet': {'port': 8080}, 'periodSeconds': 1}
            await self.start('web', '', image='hello', command=[], readinessProbe=probe)
            return await self.until('web', lambda pod: first(pod).get('ready'))

        self._server = self._server or asyncio.ensure_future(serve())
        return await self._server

    async def aim(self):
        """The pod at whose address a port of the machine is tried. The control's has the machine's network."""
        await self.server()
        if not self.is_control:
            return 'web'
        self._open_pod = self._open_pod or asyncio.ensure_future(
            self.start('open', 'sleep 600', annotations={POD_NETWORK_ANNOTATION: 'host'})
        )
        await self._open_pod
        await self.running('open')
        return 'open'

    async def read(self, path, client=None, **params):
        async with await (client or self.client).request('GET', path, params=params) as answer:
            return await answer.text()

    async def stream(self, path, *, send=b'', token=''):
        """What arrives on a WebSocket until it is closed. Raises aiohttp.WSServerHandshakeError."""
        config = self.client.config
        headers = {'Authorization': f'Bearer {token or config.token}'}
        async with (
            aiohttp.ClientSession(headers=headers) as session,
            session.ws_connect(config.servers[0] + path, ssl=False, protocols=['v4.channel.k8s.io']) as channels,
        ):
            if send:
                await channels.send_bytes(send)
            return b''.join([message.data[1:] async for message in channels]).decode(errors='replace')

    async def token(self, account, kind, role):
        """The token of a new service account with this role in the namespace."""
        meta = {'name': account, 'namespace': self.namespace}
        await self.admin.create(SERVICEACCOUNTS, {'metadata': meta})
        binding = {'roleRef': {'kind': kind, 'name': role}, 'subjects': [{'kind': 'ServiceAccount', **meta}]}
        await self.admin.create(ROLEBINDINGS, {'metadata': meta, **binding})
        request = {'apiVersion': 'authentication.k8s.io/v1', 'kind': 'TokenRequest', 'metadata': meta, 'spec': {}}
        return (await self.admin.create(SERVICEACCOUNTS, request, subresource='token', name=account))['status']['token']

    async def enforce(self):
        await self.admin.patch(NAMESPACES, self.namespace, {'metadata': {'labels': {ENFORCE_LABEL: self.level}}})


@contextlib.asynccontextmanager
async def tenant(site, level, *, prefix='team', enforced=True):
    env = Env.real()
    namespace = f'{prefix}-{level}'
    config = load(site.cluster.data / 'kubeconfig', env)
    async with Client(config, env, user_agent='administrator') as admin:
        await admin.create(NAMESPACES, {'metadata': {'name': namespace}})
        made = Tenant(site, admin, None, namespace, level)
        if enforced:
            await made.enforce()
        token = await made.token('tenant', 'ClusterRole', 'edit')
        own = replace(config, client_cert=None, client_key=None, token=token, origin=None)
        async with Client(own, env, user_agent='tenant') as made.client:
            await until(lambda: made.read(f'{made.path}/serviceaccounts/default'), lambda t: '"uid"' in t, **PATIENTLY)
            yield made
