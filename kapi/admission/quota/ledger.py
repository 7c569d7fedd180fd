"""Exact reservations against a ResourceQuota, on any number of API servers at once.

Theory: what a namespace uses is what is stored plus what is on its way to be stored. What is on its way stands as a
list of pending reservations in an annotation of the quota, and every reservation is a compare-and-swap of that
object, so two servers never both take the last place. A server counts what is stored from its watch cache, which it
first brings up to the present, and to the quota's own revision: whatever another server has struck off the list as
stored is then in the cache. A reservation is struck off when its key has changed since, when its write was refused,
or when no request can still be under way. Differs from upstream, which trusts `status.used` and a controller to correct
it.

Irreversible: a reservation is struck off once a linearizable read shows its write, or after 75 s.
"""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any
from weakref import WeakValueDictionary

import orjson

from kapi.admission.quota.tally import Tallies, usage_in
from kapi.registry.catalog import key_prefix
from kapi.storage.base import KeyMissing, Versioned
from kapi.storage.cache import Cache
from kapi.storage.codec import decode, encode
from kcore.ages import SKEW_S
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.devices import DEVICECLASSES, RESOURCECLAIMS
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import Obj, namespace_of, spec_of, status_of
from kcore.meta.quantity import format, format_of, parse
from kcore.meta.quota import (
    DEVICE_CLASS,
    PENDING_ANNOTATION,
    Amounts,
    ExtendedDevices,
    limits_extended,
    pending_of,
    sum_up,
)
from kcore.pacing import run_in_slices

QUOTAS = '/registry/resourcequotas/'
UNDER_WAY_S = 75.0
"""The longest time that a create can be in flight: the longest request plus the longest store write."""
PENDING_MAX = 1_000
"""The most pending reservations of one quota; more are refused as if the quota were exceeded."""

Reservation = list[Any]
"""A pending reservation: the key of its object, the revision and the deadline of its write, and its amounts."""


class Exceeded(Exception):
    """The quota has no room; the text is upstream's."""


@dataclass(frozen=True, slots=True)
class QuotaCharge:
    """The `amounts` that a write adds to a quota. `key` is where the object will be stored."""

    resource: Resource
    key: str
    amounts: Amounts


def uncounted(quota: Obj) -> set[str]:
    """The entries for which the quota's controller has written a limit, but no usage."""
    status = status_of(quota)
    return set(status.get('hard') or ()).difference(status.get('used') or ())


class Ledger:
    def __init__(self, cache: Cache, env: Env, gates: Gates, *, follows_status: bool = False) -> None:
        self._with_limits = status_of if follows_status else spec_of
        self._cache = cache
        self._gates = gates
        self._env = env
        self._tallies = Tallies(cache)
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        """One lock for each quota, so that only the writes of different API servers can conflict.

        A lock is dropped when no request waits for it.
        """

    def quotas(self, namespace: str) -> list[Obj]:
        return [e.obj for e in self._cache.resource(QUOTAS).select(f'{QUOTAS}{namespace}/')]

    def limits(self, quota: Obj) -> dict[str, str]:
        """The limits that are in force."""
        return self._with_limits(quota).get('hard') or {}

    def extended(self, quota: Obj) -> ExtendedDevices | None:
        """How ResourceClaims count towards the quota's extended resources; None if they do not."""
        if not (self._gates.is_enabled('DRAExtendedResource') and limits_extended(self.limits(quota))):
            return None
        namespace = quota['metadata']['namespace']

        def pod(name: str) -> Obj | None:
            entry = self._cache.peek(f'{key_prefix(PODS)}{namespace}/{name}')
            return entry.obj if entry is not None else None

        return ExtendedDevices(self._objects(DEVICECLASSES, ''), self._objects(RESOURCECLAIMS, f'{namespace}/'), pod)

    def _objects(self, resource: Resource, below: str) -> list[Obj]:
        prefix = key_prefix(resource)
        return [entry.obj for entry in self._cache.resource(prefix).select(prefix + below)]

    async def reserve(self, key: str, change: QuotaCharge, *, dry_run: bool) -> Reservation | None:
        """Reserve the change's amounts in the quota under `key`. Raises Exceeded.

        Returns None if nothing was written, as for a dry run or a deleted quota.
        """
        lock = self._locks.setdefault(key, asyncio.Lock())
        async with lock:
            await self._cache.fresh()
            return await self._swap(key, change, dry_run=dry_run)

    async def _swap(self, key: str, change: QuotaCharge, *, dry_run: bool) -> Reservation | None:
        entered = None

        async def put(current: Versioned) -> bytes:
            nonlocal entered
            await self._cache.reach(current.rv)
            quota = decode(current.value, current.rv)
            for resource in kinds_of(self.limits(quota)):
                await run_in_slices(self._tallies.counting(quota, resource))  # `_enter` cannot pause
            entered = self._enter(quota, change)
            return encode(quota)

        try:
            if dry_run:
                await put(await self._cache.get(key))
                return None
            await self._cache.update(key, put)
        except KeyMissing:
            return None
        return entered

    def _enter(self, quota: Obj, change: QuotaCharge) -> Reservation | None:
        hard = self.limits(quota)
        wanted = {k: v for k, v in change.amounts.items() if k in hard and v > 0}
        if not wanted:
            return None
        pending = [p for p in pending_of(quota) if not self._landed(p)]
        used = sum_up([self._stored(quota, hard), *(_amounts(p) for p in pending)])
        over = sorted(k for k, v in wanted.items() if used.get(k, Decimal(0)) + v > parse(hard[k]))
        if over or len(pending) >= PENDING_MAX:
            raise Exceeded(_text(quota, over or sorted(wanted), wanted, used, hard))
        texts = {k: str(v) for k, v in wanted.items()}
        deadline = self._env.clock.wall().timestamp() + UNDER_WAY_S
        reservation = [change.key, self._cache.revision, round(deadline, 3), texts]
        pending.append(reservation)
        quota['metadata'].setdefault('annotations', {})[PENDING_ANNOTATION] = orjson.dumps(pending).decode()
        after = sum_up([used, wanted])
        unknown = uncounted(quota) - wanted.keys()  # such as the count of a kind that is not served
        status = quota.setdefault('status', {})
        status['hard'] = dict(hard)
        status['used'] = {k: format(after.get(k, Decimal(0)), format_of(hard[k])) for k in hard if k not in unknown}
        return reservation

    async def give_back(self, key: str, mine: Reservation) -> None:
        """Release the reservation of a failed write, so that other writes need not wait for it to expire."""

        async def put(current: Versioned) -> bytes:
            quota = decode(current.value, current.rv)
            pending = pending_of(quota)
            if mine not in pending:
                return current.value
            pending.remove(mine)
            quota['metadata']['annotations'][PENDING_ANNOTATION] = orjson.dumps(pending).decode()
            used = status_of(quota).get('used') or {}
            for name, amount in _amounts(mine).items():
                if name in used:
                    used[name] = format(max(Decimal(0), parse(used[name]) - amount), format_of(used[name]))
            return encode(quota)

        try:
            await self._cache.update(key, put)
        except KeyMissing:
            return

    def _landed(self, entry: Reservation) -> bool:
        """Whether a reserved write is in the cache, even if its object is gone again, or can no longer be in flight."""
        key = str(entry[0])
        since = int(entry[1])
        deadline = float(entry[2])
        left_s = deadline - self._env.clock.wall().timestamp()
        if not 0 < left_s <= UNDER_WAY_S + SKEW_S:  # a later deadline is from a wrong clock
            return True
        resource = self._cache.resource(_prefix(key))
        found = resource.entries.get(key)
        if found is not None:
            return found.rv > since
        history = resource.history
        return since >= history.floor and any(e.entry.key == key for e in history.since(since, key))

    def _stored(self, quota: Obj, hard: Iterable[str]) -> Amounts:
        """The namespace's current usage of the resources that the quota limits."""
        parts: list[Amounts] = []
        for resource in kinds_of(hard):
            if resource.qualified == RESOURCECLAIMS.qualified:
                # A claim's usage also depends on its pod and its classes, so its own changes cannot keep a sum.
                extended = self.extended(quota)
                claims = self._objects(resource, f'{namespace_of(quota)}/')
                parts += [usage_in(quota, resource, claim, extended) for claim in claims]
            else:
                parts.append(self._tallies.used(quota, resource))
        return sum_up(parts)


def _prefix(key: str) -> str:
    parts = key.split('/')
    return '/'.join(parts[:-2]) + '/'


def _amounts(entry: Reservation) -> Amounts:
    return {k: parse(v) for k, v in entry[3].items()}


def kinds_of(hard: Iterable[str]) -> list[Resource]:
    """The resources that the entries of a quota's `hard` count."""
    found: dict[tuple[str, str], None] = {}
    for name in hard:
        if name.endswith(DEVICE_CLASS) or limits_extended([name]):
            found[RESOURCECLAIMS.group, RESOURCECLAIMS.plural] = None
        if name.startswith('count/'):
            plural, _, group = name.removeprefix('count/').partition('.')
            found[group, plural] = None
        elif name.startswith('services'):
            found['', 'services'] = None
        elif name in {'configmaps', 'secrets', 'replicationcontrollers', 'resourcequotas'}:
            found['', name] = None
        elif name.endswith(('persistentvolumeclaims', 'requests.storage')):
            found['', 'persistentvolumeclaims'] = None
        else:
            found['', 'pods'] = None
    return [Resource(group, 'v1', plural, '') for group, plural in found]


def _text(quota: Obj, names: Sequence[str], wanted: Amounts, used: Amounts, hard: dict[str, str]) -> str:
    def shown(name: str, amount: Decimal) -> str:
        # A limit of zero has no notation to follow, and bytes are usually requested in binary units.
        is_binary = hard[name] == '0' and name.endswith(('memory', 'storage'))
        return format(amount, format_of('1Ki' if is_binary else hard[name]))

    def listed(amounts: dict[str, Decimal]) -> str:
        return ','.join(f'{n}={shown(n, amounts.get(n, Decimal(0)))}' for n in names)

    limits = {n: parse(hard[n]) for n in names}
    return (
        f'exceeded quota: {quota["metadata"]["name"]}, requested: {listed(wanted)}, used: {listed(used)}, '
        f'limited: {listed(limits)}'
    )
