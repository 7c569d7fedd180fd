"""An operator for the finder's tests. Each argument plants one bug, and without arguments it is correct.

A Database gets a ConfigMap with its settings, and a StatefulSet. The client is that of the example.
"""

import asyncio
import importlib
import sys
import traceback
from pathlib import Path
from typing import Any

Obj = dict[str, Any]
NAME_CHARS_MAX = 40
GROUPS = {'databases': 'apis/example.com', 'statefulsets': 'apis/apps', 'configmaps': 'api'}
BUGS = set(sys.argv[1:])


class Reconcile:
    """One pass over a Database."""

    def __init__(self, api: Any, database: Obj) -> None:
        self.api = api
        self.database = database
        self.meta = database['metadata']
        self.conditions = {c['type']: c['status'] for c in database.get('status', {}).get('conditions', ())}

    def path(self, plural: str) -> str:
        return f'/{GROUPS[plural]}/v1/namespaces/{self.meta["namespace"]}/{plural}/{self.meta["name"]}'

    async def create(self, plural: str, content: Obj) -> None:
        owner = {'apiVersion': 'example.com/v1', 'kind': 'Database', 'name': self.meta['name'], 'uid': self.meta['uid']}
        metadata = {'name': self.meta['name'], 'ownerReferences': [owner | {'blockOwnerDeletion': True}]}
        await self.api.create(self.path(plural).rpartition('/')[0], content | {'metadata': metadata})

    async def report(self, **status: object) -> None:
        status['conditions'] = [{'type': name, 'status': value} for name, value in self.conditions.items()]
        await self.api.patch(f'{self.path("databases")}/status', {'status': status})

    async def run(self) -> None:
        if 'deletionTimestamp' in self.meta:
            await self.finalize()
            return
        if len(self.meta['name']) > NAME_CHARS_MAX and 'long-name' not in BUGS:
            await self.report(message='the name is too long')
            return
        await self.api.patch(self.path('databases'), {'metadata': {'finalizers': ['example.com/farewell']}})
        await self.configure()
        is_ready = await self.deploy()
        if self.conditions.get('Ready') == 'True' and not is_ready:
            self.conditions['Degraded'] = 'True'
        elif is_ready and 'stays-degraded' not in BUGS:
            self.conditions.pop('Degraded', None)
        self.conditions['Ready'] = str(is_ready)
        await self.report(observedGeneration=1 if 'behind' in BUGS else self.meta['generation'])

    async def configure(self) -> None:
        spec = self.database['spec']
        data = dict(spec.get('settings', {}))
        if spec.get('mode') == 'safe':
            data['copies'] = data['copies'] if 'panics' in BUGS else data.get('copies', '2')
        present = await self.api.get(self.path('configmaps'))
        if not present:
            await self.create('configmaps', {'data': data})
            return
        removed = {} if 'keeps-keys' in BUGS else dict.fromkeys(present.get('data', ()))
        await self.api.patch(self.path('configmaps'), {'data': removed | data})

    async def deploy(self) -> bool:
        """Create the StatefulSet. Returns whether its pod is ready."""
        present = await self.api.get(self.path('statefulsets'))
        if present:
            return bool(present['status'].get('readyReplicas'))
        container = {'name': 'Not Valid' if 'refused' in BUGS else 'db', 'image': 'db'}
        pod = {'containers': [container], 'serviceAccountName': 'forgotten' if 'unstartable' in BUGS else 'default'}
        template = {'metadata': {'labels': {'app': 'db'}}, 'spec': pod}
        await self.create('statefulsets', {'spec': {'selector': {'matchLabels': {'app': 'db'}}, 'template': template}})
        return False

    async def finalize(self) -> None:
        if 'needs-child' in BUGS:
            await asyncio.sleep(1)  # its clean-up takes a while
            if not await self.api.get(self.path('configmaps')):
                return
        others = [name for name in self.meta['finalizers'] if name != 'example.com/farewell']
        metadata = {'finalizers': others, 'resourceVersion': self.meta['resourceVersion']}
        await self.api.patch(self.path('databases'), {'metadata': metadata})


def main() -> None:
    sys.path[0] = str(Path(__file__).parents[2] / 'examples/operators/planted-bugs')
    kube: Any = importlib.import_module('kube')
    kube.WATCHED = tuple(GROUPS)
    kube.url = lambda path: path if path.startswith('/') else f'/{GROUPS[path.partition("?")[0]]}/v1/{path}'

    async def reconcile(api: Any, cached: Obj) -> None:
        database = await api.get(Reconcile(api, cached).path('databases'))
        if not database:
            return
        try:
            await Reconcile(api, database).run()
        except KeyError:
            traceback.print_exc()  # as a framework would

    asyncio.run(kube.run(reconcile))


if __name__ == '__main__':
    main()
