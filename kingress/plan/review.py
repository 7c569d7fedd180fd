"""Tells which stored Ingresses this release closes, by planning their table without serving it."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from itertools import batched
from typing import NoReturn

from kclient.store import Store
from kcore.env import Env
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of, uid_of
from kingress.plan.ingress import IngressTable
from kingress.plan.model import RoutingPlan, by_age
from kingress.plan.shares import ProxyQuota

READS_AT_ONCE = 16
Read = Callable[[Resource, str], Awaitable[Obj | None]]
"""A function that gets an object by its key."""


async def closings(ingresses: Sequence[Obj], read: Read, env: Env, domain: str) -> list[str]:
    """One line for each cause that closes one of these Ingresses. Only the objects that they refer to are read."""
    ingresses = sorted(ingresses, key=by_age)
    stores: dict[Resource, Store] = defaultdict(lambda: Store({}))
    known: set[tuple[Resource, str]] = set()
    while True:
        clock = env.clock
        plan = RoutingPlan(
            stores, clock.wall(), env.new_uid, {}, ProxyQuota({}), clock.monotonic, _no_request, _no_request, domain
        )
        await IngressTable(plan, int).fill(ingresses)
        unread = sorted(plan.read - known, key=lambda one: (one[0].kind, one[1]))
        if not unread:
            closed = [one for one in sorted(ingresses, key=key_of) if uid_of(one) in plan.closed]
            return [f'Ingress {key_of(one)}: {text}' for one in closed for text in plan.closed[uid_of(one)]]
        known.update(unread)
        for batch in batched(unread, READS_AT_ONCE, strict=False):
            for (resource, _), found in zip(batch, await asyncio.gather(*(read(*one) for one in batch)), strict=True):
                if found:
                    stores[resource].put(found)


def _no_request(*_: object) -> NoReturn:
    """Stands for what only a request calls. This table serves none."""
    raise NotImplementedError
