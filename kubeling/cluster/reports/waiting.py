"""Wait until objects of the API are as wanted."""

from collections.abc import Callable
from dataclasses import dataclass

from kclient.api import Client
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_condition
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports.progress import Progress

STORE_START_S = 120.0
"""The time that a store member may take to start. It verifies all its tables before it serves."""
UPSTREAM_START_S = 240.0
"""The time that upstream's API server may take to start, as in kubeadm."""
START_TIMEOUT_S = 60.0
"""The time for one step of a start. After it, `up` names the step and stops everything."""


def holds(obj: Obj, condition: str) -> bool:
    found = get_condition(obj, condition)
    return found is not None and found.get('status') == 'True'


@dataclass(frozen=True, slots=True)
class Watcher:
    """Waits until the objects of a resource are as wanted: one list, then a watch."""

    client: Client
    progress: Progress

    async def until(
        self,
        what: str,
        resource: Resource,
        done: Callable[[list[Obj]], bool],
        *,
        namespace: str | None = None,
        hint: str = 'see the logs',
    ) -> None:
        """Wait until the objects satisfy `done`. Raises ClusterError after START_TIMEOUT_S."""
        try:
            await self.progress.wait(what, seen(self.client, resource, namespace, done), timeout_s=START_TIMEOUT_S)
        except TimeoutError as e:
            raise ClusterError(f'timed out after {START_TIMEOUT_S:.0f} s waiting for {what}; {hint}.') from e


async def seen(client: Client, resource: Resource, namespace: str | None, done: Callable[[list[Obj]], bool]) -> None:
    page = await client.list(resource, namespace)
    objects = {o['metadata']['uid']: o for o in page.items}
    version = page.resource_version
    while not done(list(objects.values())):
        async for event in client.watch(resource, namespace, resource_version=version):
            meta = event.object['metadata']
            version = meta['resourceVersion']
            if event.type == 'DELETED':
                objects.pop(meta['uid'], None)
            elif event.type != 'BOOKMARK':
                objects[meta['uid']] = event.object
            if done(list(objects.values())):
                return
