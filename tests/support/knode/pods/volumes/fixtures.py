"""A pod's volumes over objects that a test sets."""

from types import SimpleNamespace

import pytest

from knode.pods.environment import Downward
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.volumes.manager import Volumes


class Objects:
    def __init__(self, **maps):
        self.maps = maps
        self.version = '1'
        self.followed = frozenset()
        self.on_change = None
        self.immutable = False
        self.watched = set()

    async def read(self, resource, name, namespace):
        data = self.maps.get(name)
        meta = {'name': name, 'resourceVersion': self.version}
        return None if data is None else {'metadata': meta, 'data': data, 'immutable': self.immutable}

    def follow(self, refs, on_change):
        self.followed = refs
        self.on_change = on_change

    def is_watching(self, refs):
        return self.watched >= {name for _, _, name in refs}

    async def token(self, pod, audience, expires_s):
        return f'token for {audience}', 0


@pytest.fixture
def volumes(env, tmp_path, make_state):
    objects = Objects(one={'k': '1'}, two={'k': '1'})
    host = SimpleNamespace(
        env=env,
        objects=objects,
        sync_frequency_s=60.0,
        is_paced=False,
        downward=lambda address: Downward((address,), ('127.0.0.1',), 'n1'),
        memory=MemoryVolumes(tmp_path / 'memory'),
        cluster_dns='',
        name_server='',
        csi=None,
        volume_view=None,
    )
    made = Volumes(host, make_state())
    made.objects = objects
    return made


def content(directory):
    return {p.name: p.read_text() for p in directory.iterdir() if not p.name.startswith('..')}


def mounted(pod):
    mounts = [{'name': v['name'], 'mountPath': f'/{v["name"]}'} for v in pod['spec']['volumes']]
    pod['spec']['containers'][0]['volumeMounts'] = mounts
    return pod
