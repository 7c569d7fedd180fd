"""A real API server, controllers, scheduler and volume keepers in virtual time, on real directories.

Nodes a1 and a2 share one machine's store of 10Gi. Node b is another machine, with 20Gi.
"""

import asyncio
from pathlib import Path

import pytest

from kcontrol.controllers import CONTROLLERS
from kcontrol.controllers.localstorage.snapshots import SNAPSHOTS
from kcontrol.scheduler.cycle import run_scheduler
from kcore.contracts.localvolumes import LOCALVOLUMES, SNAPSHOTCONTENTS
from kcore.meta.gvk import EVENTS, NODES, PODS, SERVICEACCOUNTS
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from knode.localvolumes import keeper, operations
from knode.node.config import NodeConfig
from tests.lab.live_files import paths_matching
from tests.support.knode.gaps import NodeGaps
from tests.support.plane import run_virtually

RUNNING = [c.name for c in CONTROLLERS if any(word in c.name for word in ('volume', 'storage', 'protection'))]


class Site:
    def __init__(self, plane, root):
        self.plane = plane
        self.api = plane.admin
        self.root = root
        self.agents = {}
        self.manager = None
        self.gaps = NodeGaps(root / 'gaps')

    async def node(self, name, **labels):
        status = {'allocatable': {'pods': '99'}, 'conditions': [{'type': 'Ready', 'status': 'True'}]}
        meta = {'name': name, 'labels': {'kubernetes.io/hostname': name, **labels}}
        await self.api.create(NODES, {'metadata': meta, 'status': status})
        await self.api.patch(NODES, name, {'spec': {'taints': None}})

    def agent(self, name, store, capacity):
        def announce(labels, annotations):
            self.plane.start(self.api.patch(NODES, name, {'metadata': {'labels': labels, 'annotations': annotations}}))

        config = NodeConfig(
            name=name, kubeconfig='x', data_dir='/none', volume_dir=self.root / store, volume_capacity=capacity
        )
        self.agents[name] = self.plane.start(keeper.VolumeKeeper(config, self.api, announce, self.gaps.recorder).run())

    async def make(self, r, name, wait_s=2, **body):
        await self.api.create(r, {'metadata': {'name': name, 'namespace': 'default'}, **body})
        await asyncio.sleep(wait_s)

    async def get(self, r, name):
        return await self.api.get(r, name, 'default')

    async def patch(self, r, name, **spec):
        await self.api.patch(r, name, {'spec': spec}, 'default')
        await asyncio.sleep(2)

    async def delete(self, r, name):
        await self.api.delete(r, name, 'default', grace_period_s=0)
        await asyncio.sleep(6)

    async def claim(self, name, size='1Gi', mode='ReadWriteOnce', wait_s=2, **spec):
        spec |= {'accessModes': [mode], 'resources': {'requests': {'storage': size}}}
        await self.make(CLAIMS, name, wait_s, spec=spec)

    async def use(self, claim, on='', name=''):
        """Create a pod. Returns its node."""
        spec = {
            'containers': [{'name': 'c', 'image': 'x'}],
            'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': claim}}],
            'nodeSelector': {'kubernetes.io/hostname': on} if on else {},
        }
        await self.make(PODS, name or claim, spec=spec)
        return (await self.get(PODS, name or claim))['spec'].get('nodeName')

    async def volume(self, claim):
        return (await self.get(CLAIMS, claim))['spec'].get('volumeName')

    async def path(self, claim):
        return Path((await self.get(LOCALVOLUMES, await self.volume(claim)))['status']['path'])

    async def filled(self, on='a1', **claim):
        """Provision the claim `c` with data, leave it without a pod, and return its one file."""
        await self.claim('c', **claim)
        assert await self.use('c', on) == on
        await self.delete(PODS, 'c')
        file = await self.path('c') / 'file'
        file.write_text('first')
        return file

    async def hand_made(self):
        """Like `filled`, with the `hostPath` volume `old`, whose policy is Recycle."""
        file = self.root / 'old/file'
        file.parent.mkdir()
        file.write_text('first')
        spec = {
            'capacity': {'storage': '1Gi'},
            'accessModes': ['ReadWriteOnce'],
            'hostPath': {'path': str(file.parent)},
        }
        await self.make(VOLUMES, 'old', spec=spec | {'persistentVolumeReclaimPolicy': 'Recycle'})
        await self.claim('c', storageClassName='')
        await self.use('c', 'a1')
        await self.delete(PODS, 'c')
        return file

    async def snapshot(self, name='s', **source):
        await self.make(SNAPSHOTS, name, spec={'source': source or {'persistentVolumeClaimName': 'c'}})
        return (await self.get(SNAPSHOTS, name))['status']

    async def events(self, reason):
        return '\n'.join(e['message'] for e in (await self.api.list(EVENTS)).items if e['reason'] == reason)

    async def is_empty(self):
        objects = [(await self.api.list(r)).items for r in (VOLUMES, LOCALVOLUMES, SNAPSHOTCONTENTS)]
        return not any(objects) and not paths_matching(self.root, '*/[!.]*')


@pytest.fixture
def play(tmp_path, monkeypatch):
    async def in_process(*calls):
        return operations.perform_all(calls)

    monkeypatch.setattr(keeper, 'run_operations', in_process)
    monkeypatch.setattr(operations, 'sync_file_system', lambda _: None)

    async def given(plane, scenario):
        site = Site(plane, tmp_path)
        await site.make(SERVICEACCOUNTS, 'default')
        await plane.controllers(*RUNNING)
        site.manager = plane._tasks[-1]
        plane.start(run_scheduler(plane.client('scheduler'), plane.env))
        for name, capacity in (('a1', '10Gi'), ('a2', '10Gi'), ('b', '20Gi')):
            await site.node(name)
            site.agent(name, name[0], capacity)
        await scenario(site)

    return lambda scenario: run_virtually(lambda plane: given(plane, scenario), addons=True)
