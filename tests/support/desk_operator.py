"""An operator for the finder's tests, which works once for each generation, as a handler of kopf does.

A Desk names a cluster-wide Plan. It gets a ConfigMap and, with `spec.lamp`, a Service. Without arguments the operator
is correct. These add a habit that is no bug:

polls          It tries to reach a Service of each Desk every 20 s.
reviews        It asks for a TokenReview in each pass, and goes on if it may not.
job            A Desk gets only a Job, which is replaced when it cannot be patched.
secret         A Desk gets only a Secret.
database       A Desk also gets a StatefulSet with a claim template.
fast-disk      That template names the StorageClass `fast-disk`.
waits          No change is made until the StatefulSet is ready.
backup         A Desk also gets a CronJob that runs every ten minutes.

These plant a bug:

keeps-lamp     The lamp's Service is never deleted.
patches-job    The Job is not replaced.
evicts         An object that has the ConfigMap's name is deleted, instead of being adopted.
needs-drawer   Without the optional `spec.drawer`, the ConfigMap has an invalid key.
keeps-key      The lamp adds a key to the ConfigMap, which the patch never removes.
wipes          Each change deletes the claims with the Desk's label, as if they were scratch space.
"""

import asyncio
import importlib
import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

Obj = dict[str, Any]
GROUPS = {'desks': 'apis/example.com', 'jobs': 'apis/batch', 'cronjobs': 'apis/batch', 'statefulsets': 'apis/apps'}
HABITS = set(sys.argv[1:])
POLL_S = 20
NAME_CHARS_MAX = 40


class Handler:
    """The work for one generation of a Desk."""

    def __init__(self, kube: Any, api: Any, desk: Obj) -> None:
        self.kube = kube
        self.api = api
        self.meta = desk['metadata']
        self.spec = desk['spec']

    def path(self, plural: str, suffix: str = '') -> str:
        group = GROUPS.get(plural, 'api')
        return f'/{group}/v1/namespaces/{self.meta["namespace"]}/{plural}/{self.meta["name"]}{suffix}'

    async def put(self, plural: str, content: Obj, suffix: str = '') -> None:
        """Create a child, or else patch it."""
        owner = {'apiVersion': 'example.com/v1', 'kind': 'Desk', 'name': self.meta['name'], 'uid': self.meta['uid']}
        child = content | {'metadata': {'name': self.meta['name'] + suffix, 'ownerReferences': [owner]}}
        if not await self.api.create(self.path(plural).rpartition('/')[0], child):
            await self.api.patch(self.path(plural, suffix), child)

    async def run(self) -> None:
        if 'reviews' in HABITS:
            with suppress(self.kube.ApiError):
                await self.api.create('/apis/authentication.k8s.io/v1/tokenreviews', {'spec': {'token': 'a'}})
        status = {'handled': self.meta['generation']}
        if len(self.meta['name']) > NAME_CHARS_MAX:
            status['message'] = 'the name is too long'
        elif not await self.api.get(f'/apis/example.com/v1/plans/{self.spec.get("plan", "standard")}'):
            print('permanent error: there is no such plan', flush=True)
        elif 'waits' in HABITS and await self.is_starting():
            print('the database is not ready', flush=True)
        elif 'job' in HABITS:
            await self.run_job()
        elif 'secret' in HABITS:
            await self.put('secrets', {'stringData': {'key': 'a'}})
        else:
            await self.furnish()
        await self.api.patch(f'{self.path("desks")}/status', {'status': status})

    async def furnish(self) -> None:
        present = await self.api.get(self.path('configmaps'))
        if 'evicts' in HABITS and present and 'ownerReferences' not in present['metadata']:
            await self.api.delete(self.path('configmaps'))
        key = 'no drawer' if 'needs-drawer' in HABITS and 'drawer' not in self.spec else 'drawer'
        lamp = {'lamp': 'on'} if 'keeps-key' in HABITS and self.spec.get('lamp') else {}
        await self.put('configmaps', {'data': {key: str(self.spec.get('drawer')), **lamp}})
        if 'database' in HABITS:
            await self.run_database()
        if 'backup' in HABITS:
            await self.schedule_backup()
        service = {'spec': {'ports': [{'port': 80}]}}
        if 'polls' in HABITS:
            await self.put('services', service)
        if self.spec.get('lamp'):
            await self.put('services', service, '-lamp')
        elif 'keeps-lamp' not in HABITS:
            await self.api.delete(self.path('services', '-lamp'))

    async def is_starting(self) -> bool:
        database = await self.api.get(self.path('statefulsets'))
        return bool(database) and not database['status'].get('readyReplicas')

    async def run_database(self) -> None:
        claims = self.path('persistentvolumeclaims').rpartition('/')[0]
        if 'wipes' in HABITS and self.meta['generation'] > 1:
            await self.api.delete(f'{claims}?labelSelector=desk%3D{self.meta["name"]}')
        if await self.api.get(self.path('statefulsets')):
            return
        labels = {'desk': self.meta['name']}
        claim: Obj = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
        if 'fast-disk' in HABITS:
            claim['storageClassName'] = 'fast-disk'
        spec = {
            'selector': {'matchLabels': labels},
            'template': {'metadata': {'labels': labels}, 'spec': {'containers': [{'name': 'db', 'image': 'db'}]}},
            'volumeClaimTemplates': [{'metadata': {'name': 'data'}, 'spec': claim}],
        }
        await self.put('statefulsets', {'spec': spec})

    async def schedule_backup(self) -> None:
        pod = {'restartPolicy': 'Never', 'containers': [{'name': 'backup', 'image': 'backup'}]}
        job = {'spec': {'template': {'spec': pod}}}
        await self.put('cronjobs', {'spec': {'schedule': '*/10 * * * *', 'jobTemplate': job}})

    async def run_job(self) -> None:
        container = {'name': 'work', 'image': 'work', 'args': [f'--lamp={self.spec.get("lamp")}']}
        template = {'spec': {'restartPolicy': 'Never', 'containers': [container]}}
        job = {'spec': {'ttlSecondsAfterFinished': 0, 'template': template}}
        try:
            await self.put('jobs', job)
        except self.kube.ApiError:
            if 'patches-job' in HABITS:
                raise
            await self.api.delete(f'{self.path("jobs")}?propagationPolicy=Background')
            await self.put('jobs', job)


async def poll(desks: dict[str, Obj]) -> None:
    while True:
        await asyncio.sleep(POLL_S)
        for name in desks:
            with suppress(OSError), socket.socket() as connection:
                connection.connect(('127.1.0.1', 80))
            print(f'no statistics of {name}', flush=True)


async def operate(kube: Any) -> None:
    api = kube.Api()
    changed = asyncio.Event()
    desks: dict[str, Obj] = {}
    async with asyncio.TaskGroup() as group:
        group.create_task(kube.follow(api, '/apis/example.com/v1/desks', desks, changed))
        if 'polls' in HABITS:
            group.create_task(poll(desks))
        while await changed.wait():
            changed.clear()
            for desk in list(desks.values()):
                if desk.get('status', {}).get('handled') != desk['metadata']['generation']:
                    try:
                        await Handler(kube, api, desk).run()
                    except kube.ApiError as e:
                        print(f'error: {e}', flush=True)


def main() -> None:
    sys.path[0] = str(Path(__file__).parents[2] / 'examples/operators/planted-bugs')
    kube: Any = importlib.import_module('kube')
    kube.url = lambda path: path
    asyncio.run(operate(kube))


if __name__ == '__main__':
    main()
