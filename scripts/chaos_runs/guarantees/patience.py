"""Requests and waits that outlast the outage of an API server.

A request that has failed may still be carried out much later, by a server that was frozen. So each change and each
deletion here is conditional, and a late one changes nothing.
"""

import contextlib
import inspect
from collections.abc import Callable
from typing import Any

from kclient.api import Client
from kclient.errors import AlreadyExists, Conflict, NotFound, ServerFailed, Timeout, TooManyRequests, Unavailable
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, name_of, uid_of
from tests.lab import waiting
from tests.lab.cluster import POLL_S, WAIT_S
from tests.lab.machines import LabError

OUTAGES = ServerFailed, Timeout, TooManyRequests, Unavailable


async def until(what: str, look: Callable[[], Any], *, every_s: float = POLL_S) -> Any:
    """The first true result of `look`, which may return an awaitable. An outage counts as false. Raises LabError."""

    async def attempt() -> Any:
        with contextlib.suppress(*OUTAGES):
            seen = look()
            return await seen if inspect.isawaitable(seen) else seen
        return None

    return await waiting.until(attempt, within_s=WAIT_S, every_s=every_s, what=what, failure=LabError)


class Patient:
    """A client for the namespace `default` and for objects without a namespace. Each method raises LabError."""

    def __init__(self, client: Client) -> None:
        self.client = client

    async def create(self, resource: Resource, obj: Obj) -> Obj:
        """Create an object. If it exists, an earlier attempt has created it, and that one is returned."""
        placed = {**obj, 'metadata': {**obj['metadata'], 'namespace': 'default'}} if resource.namespaced else obj

        async def attempt() -> Obj:
            try:
                return await self.client.create(resource, placed)
            except AlreadyExists:
                return await self.find(resource, name_of(obj))

        return dict(await until(f'the creation of {name_of(obj)}', attempt))

    async def find(self, resource: Resource, name: str) -> Obj:
        """The object with this name; empty if there is none."""

        async def attempt() -> list[Obj]:
            with contextlib.suppress(NotFound):
                return [await self.client.get(resource, name, _namespace(resource))]
            return [{}]

        (found,) = await until(f'an answer about {name}', attempt)
        return dict(found)

    async def wait(self, what: str, resource: Resource, name: str, holds: Callable[[Obj], object]) -> Obj:
        """Wait until `holds` accepts what `find` returns, and return that."""

        async def look() -> list[Obj]:
            found = await self.find(resource, name)
            return [found] if holds(found) else []

        (found,) = await until(f'{what} of {resource.plural}/{name}', look)
        return dict(found)

    async def wait_gone(self, resource: Resource, obj: Obj) -> None:
        await self.wait('the end', resource, name_of(obj), lambda found: not found or uid_of(found) != uid_of(obj))

    async def change(self, resource: Resource, obj: Obj, patch: Obj) -> None:
        """Apply a merge patch to an object, unless it is gone."""

        async def attempt() -> bool:
            found = await self.find(resource, name_of(obj))
            if not found or uid_of(found) != uid_of(obj):
                return True
            metadata = {**patch.get('metadata', {}), 'resourceVersion': found['metadata']['resourceVersion']}
            with contextlib.suppress(Conflict, NotFound):
                await self.client.patch(resource, name_of(obj), {**patch, 'metadata': metadata}, _namespace(resource))
                return True
            return False

        await until(f'a change of {name_of(obj)}', attempt)

    async def delete(self, resource: Resource, obj: Obj, grace_period_s: int | None = None) -> None:
        """Delete an object, unless it is gone."""

        async def attempt() -> bool:
            with contextlib.suppress(Conflict, NotFound):
                where = _namespace(resource)
                await self.client.delete(resource, name_of(obj), where, grace_period_s=grace_period_s, uid=uid_of(obj))
            return True

        await until(f'the deletion of {name_of(obj)}', attempt)


def _namespace(resource: Resource) -> str | None:
    return 'default' if resource.namespaced else None
