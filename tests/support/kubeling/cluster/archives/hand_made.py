"""Stopped clusters with hand-made volumes, and an API that lists their objects and leads to real volume handlers."""

import asyncio
import contextlib
import http.client
from pathlib import Path

import orjson
from aiohttp import web
from aiohttp.test_utils import TestServer

from kapi.storage.compression import expanded
from kclient.errors import ApiError
from kcore.contracts.holders import HOLDER, Holder, held_path, holder_of
from kcore.contracts.localvolumes import OWN_ROOT, STORE_KEY
from kcore.env import Env
from knode.localvolumes.handlers import VolumeHandlers
from knode.localvolumes.store import VolumeStore
from kubeling.cluster.holdings import HOSTNAME
from kubeling.cluster.lifecycle import ports
from kubeling.cluster.machines import founding
from kubeling.cluster.machines.plan import plan_of
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

ENV = Env.real()
PLURALS = {
    'Node': 'nodes',
    'PersistentVolume': 'persistentvolumes',
    'Pod': 'pods/default',
    'LocalVolume': 'storage.kubeling.dev/localvolumes',
}


def _object(kind, name, **metadata):
    return {'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': name, 'uid': name, **metadata}}


def node(name, store='here', folder=''):
    labels = {HOSTNAME: name, STORE_KEY: store}
    return _object('Node', name, labels=labels, annotations={OWN_ROOT: folder or name}) | {'spec': {}}


def volume(name, path, holder='', *, on='', phase='Bound'):
    """A PersistentVolume whose claim has its name. on: the node of its affinity."""
    spec = {'hostPath': {'path': path}, 'claimRef': {'namespace': 'default', 'name': name}}
    if on:
        rule = {'key': HOSTNAME, 'operator': 'In', 'values': [on]}
        spec['nodeAffinity'] = {'required': {'nodeSelectorTerms': [{'matchExpressions': [rule]}]}}
    annotations = {HOLDER: holder} if holder else {}
    return _object('PersistentVolume', name, annotations=annotations) | {'spec': spec, 'status': {'phase': phase}}


def provisioned(name, node_name, store):
    return _object('LocalVolume', name) | {'spec': {'store': store, 'nodeName': node_name, 'size': 1 << 20}}


def pod(claim, node_name):
    spec = {'nodeName': node_name, 'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': claim}}]}
    return _object('Pod', f'{claim}-on-{node_name}', namespace='default') | {
        'spec': spec,
        'status': {'phase': 'Running'},
    }


def write(data, folder, path, text):
    file = Path(data, folder, 'root', path.lstrip('/'))
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def value(layout, persistent):
    """The file `value` in the directory that a volume's record names on this machine."""
    holder = holder_of(persistent)
    assert holder == Holder(VolumeStore(layout.volumes).id(), holder.folder)
    return layout.data / holder.folder / f'root{held_path(persistent)}/value'


def running(layout):
    return founding.running_store(layout, plan_of(layout, ENV), ENV)


async def stopped_cluster(data, base, *objects, **settings):
    """A private cluster of two nodes with the volume store `here`."""
    ranges = {'pod_network': 'private', 'pod_range': '10.244.0.0/16', 'service_range': '10.96.0.0/16'}
    made = ClusterSettings(stores=1, port_base=base, **ranges | settings)
    layout = ports.choose(Layout(data, made), ENV, movable=False)
    plan_of(layout, ENV).prepare()
    layout.save(ENV)
    VolumeStore(layout.volumes).open('here')
    async with running(layout) as store:
        for obj in objects:
            await store.put(f'/registry/{PLURALS[obj["kind"]]}/{obj["metadata"]["name"]}'.encode(), orjson.dumps(obj))
    return layout


async def stored(layout, plural):
    """The objects of a stopped cluster, by their names."""
    async with running(layout) as store:
        found = await store.range(f'/registry/{plural}/'.encode(), f'/registry/{plural}0'.encode())
    return {kv.key.decode().rpartition('/')[2]: orjson.loads(expanded(kv.value)) for kv in found.kvs}


class Api:
    """Stands for the blocking client of a cluster. Use it in another thread than the test's."""

    def __init__(self, objects):
        self.objects = objects
        self.ports = {}

    def get(self, path):
        return {'items': [obj for obj in self.objects if path.endswith(f'/{obj["kind"].lower()}s')]}

    def stream(self, path, _query, body, **_):
        name, _, rest = path.removeprefix('/api/v1/nodes/').partition('/proxy')
        if name not in self.ports:
            raise ApiError({'code': 503, 'message': 'no answer'})
        with contextlib.closing(http.client.HTTPConnection('127.0.0.1', self.ports[name])) as connection:
            connection.request('POST', rest, body)
            with connection.getresponse() as response:
                if response.status != 200:
                    raise ApiError({'code': response.status, 'message': response.read().decode()})
                content = response.read()
        yield content

    def close(self):
        self.ports = {}

    @contextlib.asynccontextmanager
    async def agent(self, name, folder):
        """Serve the volumes of the node with this folder during the block."""
        store = VolumeStore(folder.parent / 'persistent-volumes')
        store.open('there')
        store.add_agent(name, folder)
        app = web.Application()
        app.add_routes(VolumeHandlers(store, ENV, pause_max_s=100).routes())
        async with TestServer(app) as server:
            self.ports[name] = server.port
            yield

    async def used_by(self, module, monkeypatch, function, *arguments):
        """Call a blocking function of a module that makes a client."""
        monkeypatch.setattr(module, 'Http', lambda *_: self)
        return await asyncio.to_thread(function, *arguments)
