"""Read-modify-write with retries on conflict.

Source: client-go util/retry (`RetryOnConflict` with its default of five attempts, 10 ms apart).
"""

import asyncio
from collections.abc import Awaitable, Callable

from kclient.api import Client
from kclient.errors import Conflict, NotFound, failure
from kcore.backoff import Backoff
from kcore.env import Env
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

ATTEMPTS = 5
PAUSE_S = 0.01


async def retry_on_conflict[T](env: Env, attempt: Callable[[], Awaitable[T]]) -> T:
    """Run `attempt` again while it raises Conflict, and return its result. It must read anew what it changes.

    Raises the Conflict of the last of ATTEMPTS, and at once whatever else `attempt` raises.
    """
    pause = Backoff(PAUSE_S, PAUSE_S, env.rng)
    for _ in range(ATTEMPTS - 1):
        try:
            return await attempt()
        except Conflict:
            await asyncio.sleep(pause.next())
    return await attempt()


async def change(
    client: Client, r: Resource, obj: Obj, make: Callable[[Obj], Obj | None], *, subresource: str | None = None
) -> Obj:
    """Patch an object with the result of `make(present object)`, on exactly that version.

    If `make` gives None, nothing is written.

    Begins with `obj`, as a cache may have it; on a conflict it is read anew. Returns the object as it then is.
    Raises NotFound when it is gone or a namesake took its place, Conflict when it never stood still.
    """
    held: list[Obj] = [obj]

    async def attempt() -> Obj:
        if not held:
            held.append(await _same(client, r, obj))
        seen = held.pop()
        patch = make(seen)
        if patch is None:
            return seen
        meta = seen['metadata']
        pins = {'uid': meta['uid'], 'resourceVersion': meta['resourceVersion']}
        body = {**patch, 'metadata': {**(patch.get('metadata') or {}), **pins}}
        return await client.patch(r, meta['name'], body, meta.get('namespace'), subresource=subresource)

    return await retry_on_conflict(client.env, attempt)


async def _same(client: Client, r: Resource, obj: Obj) -> Obj:
    meta = obj['metadata']
    found = await client.get(r, meta['name'], meta.get('namespace'))
    if found['metadata']['uid'] != meta['uid']:
        raise NotFound(failure(404, 'NotFound', f'{r.plural} {meta["name"]!r} was replaced by another of its name'))
    return found
