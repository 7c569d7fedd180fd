"""The user of a searched cluster: the steps of scenarios, and the edits that the search adds to them."""

import asyncio
from contextlib import suppress
from typing import Any, NamedTuple

from kclient.errors import ApiError, Timeout, Unavailable
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of, name_of, namespace_of, uid_of
from kubeling.testing.site import ADMIN
from tests.support.sim.search.cluster import Cluster, Server
from tests.support.sim.search.history import USER

PATIENCE_S = 0.2
"""How long a user who re-creates an object waits for its deletion, before forcing that."""

_OPPOSITES = {'apply': 'delete', 'delete': 'apply', 'unplug': 'plug'}


class Step(NamedTuple):
    """An action of the user: `apply`, `patch`, `delete`, `force` or `finalize` an object; `unplug` or `plug` a node."""

    verb: str
    obj: Obj
    """The manifest. Within it, a text `uid of PLURAL/NAME` stands for the uid of the latest object of that name."""
    detail: Any = None
    """The merge patch, or the propagation policy."""
    pause_s: float = 2.0
    """The time until the next step."""

    def __str__(self) -> str:
        return f'{self.verb} {self.obj["kind"]}/{name_of(self.obj)} {self.detail or ""}'.strip()


class User:
    def __init__(self, cluster: Cluster, server: Server) -> None:
        self._cluster = cluster
        self.client = cluster.client(USER, ADMIN, cluster.env('127.255.9.1'), server)
        self._resources = {
            (kind.resource.api_version, kind.resource.kind): kind.resource for kind in server.api.catalog
        }

    def resource(self, obj: Obj) -> Resource:
        return self._resources[obj['apiVersion'], obj['kind']]

    def stored(self, obj: Obj) -> Obj:
        """The present object with this name; empty if there is none."""
        return self._cluster.history.objects[self.resource(obj).plural].get(key_of(obj), {})

    async def perform(self, step: Step) -> None:
        """Send a step's request until an API server has judged it. Raises ApiError."""
        self._cluster.tell(f'USER: {step}')
        while True:
            with suppress(Timeout, Unavailable):
                await self._send(step)
                return
            await asyncio.sleep(1)

    async def attempt(self, step: Step) -> None:
        """Perform a step that an earlier fault may have made impossible."""
        try:
            await self.perform(step)
        except ApiError as e:
            self._cluster.tell(f'USER: refused: {e}')

    async def _send(self, step: Step) -> None:
        target = self.resource(step.obj), name_of(step.obj)
        namespace = namespace_of(step.obj)
        if step.verb == 'apply':
            manifest = self._with_uids(step.obj)
            await self.client.patch(*target, manifest, namespace, kind='apply', field_manager=USER, force=True)
        elif step.verb == 'patch':
            await self.client.patch(*target, self._with_uids(step.detail), namespace)
        elif step.verb == 'finalize':
            await self.client.update(target[0], step.obj, subresource='finalize')
        elif step.verb == 'unplug':
            self._cluster.components[name_of(step.obj)].power_off()
        elif step.verb == 'plug':
            self._cluster.components[name_of(step.obj)].boot()
        elif step.verb == 'force':
            await self.client.delete(*target, namespace, grace_period_s=0)
        else:
            await self.client.delete(*target, namespace, propagation=step.detail)

    def _with_uids(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {key: self._with_uids(item) for key, item in value.items()}
        if isinstance(value, list):
            return list(map(self._with_uids, value))
        if isinstance(value, str) and value.startswith('uid of '):
            plural, name = value.removeprefix('uid of ').split('/')
            return next(
                uid_of(c.obj) for c in reversed(self._cluster.history.changes[plural]) if name_of(c.obj) == name
            )
        return value

    def opposite(self, step: Step) -> Step:
        """The step that takes back one which is about to be performed."""
        before = self.stored(step.obj)
        if step.verb == 'patch':
            return Step('patch', step.obj, _restoring(step.detail, before), step.pause_s)
        return Step(_OPPOSITES[step.verb], step.obj, None, step.pause_s)

    async def recreate(self, obj: Obj, manifest: Obj | None) -> None:
        """Delete an object, by force if need be. Without a manifest, its controller is to create it again."""
        uid = uid_of(obj)
        await self.attempt(Step('force', obj))
        if self._cluster.history.present(uid):
            await asyncio.sleep(PATIENCE_S)
        if self._cluster.history.present(uid):
            await self.attempt(Step('patch', obj, {'metadata': {'uid': uid, 'finalizers': None}}))
        if self._cluster.history.present(uid) and obj['kind'] == 'Namespace':
            await self.attempt(Step('finalize', self._cluster.history.present(uid) | {'spec': {}}))
        if manifest:
            await self.attempt(Step('apply', manifest))


def _restoring(patch: Obj, before: Obj) -> Obj:
    """The merge patch that takes another one back."""
    return {
        key: _restoring(value, before[key]) if isinstance(value, dict) and key in before else before.get(key)
        for key, value in patch.items()
    }
