"""A user of a bare cluster on virtual time, for scenarios with single controllers."""

import asyncio

from kclient.confirm import read
from kcore.meta.gvk import PODS, SERVICEACCOUNTS
from kcore.meta.objects import deleting
from tests.support.kcontrol.workloads import CONTAINERS
from tests.support.plane import run_virtually

SIZE = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
DISK = {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Gi'}, 'nfs': {'server': 'nas', 'path': '/a'}}
OUT_OF_SERVICE = {'key': 'node.kubernetes.io/out-of-service', 'effect': 'NoExecute'}


class User:
    """A user of the namespace `default`, who waits a second after each write."""

    def __init__(self, plane):
        self.plane = plane
        self.api = plane.admin

    async def make(self, r, name, meta=None, **body):
        meta = {'name': name, **({'namespace': 'default'} if r.namespaced else {}), **(meta or {})}
        made = await self.api.create(r, {'metadata': meta, **body})
        await asyncio.sleep(1)
        return made

    async def pod(self, name, **spec):
        return await self.make(PODS, name, spec={'containers': CONTAINERS, 'nodeName': 'n', **spec})

    async def patch(self, r, name, subresource=None, **patch):
        await self.api.patch(r, name, patch, 'default', subresource=subresource)
        await asyncio.sleep(1)

    async def delete(self, r, name, **options):
        await self.api.delete(r, name, 'default', **options)
        await asyncio.sleep(1)

    async def force_away(self, r, name):
        await self.patch(r, name, metadata={'finalizers': None})

    async def get(self, r, name):
        return await read(self.api, r, name, 'default')

    async def has(self, r, name):
        found = await self.get(r, name)
        return found is not None and not deleting(found)

    def hold(self, r):
        return self.plane.cluster.faults.add(watch='hold', resource=r.plural)

    def fail(self, verb, r, status, **options):
        return self.plane.cluster.faults.add(
            status=status, verb=verb, resource=r.plural, user_agent='manager', **options
        )


def play(*controllers, kubernetes=''):
    """Run the decorated scenario beside these controllers."""

    def run(scenario):
        async def main(plane):
            user = User(plane)
            await user.make(SERVICEACCOUNTS, 'default')
            await plane.controllers(*controllers)
            await asyncio.sleep(1)
            await scenario(user)

        run_virtually(main, kubernetes=kubernetes)

    return run
