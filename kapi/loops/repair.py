"""Compares the addresses of Services with their claims: releases leaked claims and restores lost ones.

Claims and Services are separate keys, so a crash between the two, a restored backup or a direct write to the store
can leave one without the other. Two Services with one address cannot be repaired here (either may be in use):
an event on the one without the claim says so. Reasons and sense of the events are upstream's
(pkg/registry/core/service/ipallocator/controller/repair.go, portallocator/controller/repair.go).

Irreversible: a claim is released once it has been unused for 120 s, after a linearizable read, and conditional on its
version.
"""

from collections.abc import Iterable
from typing import NoReturn

import structlog

from kapi.errors import ApiError
from kapi.kinds.core.event import KIND as EVENTS
from kapi.loops.triggers import every
from kapi.registry.addresses import (
    ALLOCATOR_NAME,
    MANAGED_BY,
    RANGES_PREFIX,
    SERVICE_CIDR_PREFIX,
    SERVICE_IP_PREFIX,
    SHOWN_IPS,
    ServiceAddresses,
    shown_key,
)
from kapi.registry.own import OwnWrites
from kapi.storage.base import KeyMissing, Versioned
from kapi.storage.entries import CacheEntry
from kapi.storage.follower import ChangeFollower
from kcore.meta.objects import Obj, key_of
from kcore.meta.times import format_time
from kcore.pacing import Pacer

log = structlog.get_logger('kapi.repair')

SERVICES = '/registry/services/'
REPAIR_S = 5.0
COMPARE_ROWS = 40
"""The cost of comparing one address, in the unit of `kcore.steps`."""
ORPHAN_S = 120.0
"""A claim that has had no Service for this long has leaked. It is longer than any request lives."""


def by_right(services: Iterable[Obj], claim: Obj) -> list[Obj]:
    """Sort the Services that have one address. The owner named in the claim goes first, then the oldest."""
    owner = claim.get('owner')
    return sorted(services, key=lambda s: (key_of(s) != owner, s['metadata'].get('creationTimestamp') or '', key_of(s)))


def _claim_key(key: str) -> str:
    """The key of a claim, given its own key or that of the IPAddress that shows it."""
    return key if key.startswith(RANGES_PREFIX) else SERVICE_IP_PREFIX + key.removeprefix(SHOWN_IPS)


class AddressRepair:
    """The repair loop, which every server runs. Conditional writes and fixed event names make several act as one."""

    def __init__(self, own: OwnWrites, addresses: ServiceAddresses) -> None:
        self._own = own
        self._addresses = addresses
        self._since: dict[tuple[str, int], float] = {}
        """The monotonic time at which each unused address claim was first seen, by its key and revision."""
        self._users: dict[str, dict[str, None]] = {}
        """The keys of the Services that have an address, by the key of its claim."""
        self._held: dict[str, list[str]] = {}
        """The keys of the claims that each Service needs, by its key."""
        self._suspects: dict[str, None] = {}
        """The keys of the claims to compare: those that a change has touched, and those that did not match."""
        self._followers = [
            ChangeFollower(own.cache.resource(prefix), apply)
            for prefix, apply in (
                (SERVICES, self._service_changed),
                (RANGES_PREFIX, self._claim_changed),
                (SHOWN_IPS, self._claim_changed),
                (SERVICE_CIDR_PREFIX, self._range_changed),
            )
        ]

    async def run(self) -> NoReturn:
        await every(REPAIR_S, 'address repair', self.run_once)

    async def run_once(self) -> None:
        """Compare and repair the addresses that have changed or did not match. Raises StorageError."""
        pacer = Pacer()
        orphans: list[CacheEntry] = []
        await self._catch_up()
        for key in list(self._suspects):
            await pacer.spend(COMPARE_ROWS)
            await self._catch_up()
            try:
                orphans += await self._repair(key)
            except ApiError as e:  # an Event that is refused in every pass must not block the other addresses
                log.warning('a mismatch of an address was not reported', claim=key, err=str(e))
        await self._release(orphans)

    async def _catch_up(self) -> None:
        for follower in self._followers:
            await follower.catch_up()

    def _service_changed(self, key: str, entry: CacheEntry | None) -> None:
        for claim in self._held.pop(key, ()):
            self._suspects[claim] = None
            del self._users[claim][key]
            if not self._users[claim]:
                del self._users[claim]
        if entry is not None:
            self._held[key] = list(dict.fromkeys(self._addresses.held(entry.glance())))
            for claim in self._held[key]:
                self._suspects[claim] = None
                self._users.setdefault(claim, {})[key] = None

    def _claim_changed(self, key: str, _entry: CacheEntry | None) -> None:
        """Note the change of a claim, or of the IPAddress that shows it."""
        self._suspects[_claim_key(key)] = None

    def _range_changed(self, _key: str, _entry: CacheEntry | None) -> None:
        self._suspects.update(dict.fromkeys(self._users))

    async def _repair(self, key: str) -> list[CacheEntry]:
        """Compare and repair the address of one claim. If no Service has it, returns the claim and its IPAddress."""
        cache = self._own.cache
        addresses = self._addresses
        claim = cache.peek(key)
        is_ip = key.startswith(SERVICE_IP_PREFIX)
        shown = cache.peek(shown_key(key)) if is_ip else None
        services = [entry.glance() for entry in map(cache.peek, self._users.get(key, ())) if entry]
        if not services:
            is_ours = shown is not None and shown.labels.get(MANAGED_BY) == ALLOCATOR_NAME
            orphans = [entry for entry in (claim, shown if is_ours else None) if entry]
            if not orphans:
                del self._suspects[key]
            return orphans
        owner, *others = by_right(services, claim.glance() if claim else {})
        is_in_range = addresses.gives(key)
        lacks_ip_address = is_ip and shown is None
        if claim and is_in_range and not others and not lacks_ip_address:
            del self._suspects[key]
            return []
        if lacks_ip_address:
            await addresses.show(key, owner)
        if not is_in_range:
            await self._report(key, owner, 'OutOfRange', 'is not in the range of this cluster; recreate the service')
        elif claim is None and await addresses.reserve(key, owner):
            log.warning('an address in use was not claimed; claimed again', claim=key, object=key_of(owner))
            await self._report(key, owner, 'NotAllocated', 'is not allocated; repairing')
        for other in others:
            await self._report(key, other, 'AlreadyAllocated', 'is assigned to several services; recreate this one')
        return []

    async def _release(self, orphans: list[CacheEntry]) -> None:
        now = self._own.clock.monotonic()
        self._since = {(e.key, e.rv): self._since.get((e.key, e.rv), now) for e in orphans}
        overdue = [orphan for orphan in orphans if now - self._since[orphan.key, orphan.rv] >= ORPHAN_S]
        for orphan in overdue:
            await self._own.cache.fresh()  # a cache that has stopped between a claim and its Service shows an orphan
            await self._catch_up()
            if _claim_key(orphan.key) in self._users:
                continue

            def still_the_same(current: Versioned, rv: int = orphan.rv) -> None:
                if current.rv != rv:
                    raise KeyMissing(current.key)

            try:
                await self._own.cache.delete(orphan.key, check=still_the_same)
            except KeyMissing:
                continue  # given back by another server, and perhaps claimed anew since
            owner = orphan.obj.get('owner') or orphan.obj['spec']['parentRef']
            log.warning('an address that no service uses was given back', claim=orphan.key, owner=owner)

    async def _report(self, key: str, service: Obj, reason: str, what: str) -> None:
        """Emit an event. Its name is fixed per finding, so all servers together emit it once until it expires."""
        meta = service['metadata']
        address = key.rpartition('/')[2]
        is_ip = key.startswith(SERVICE_IP_PREFIX)
        subject, noun = ('ClusterIP', 'Cluster IP') if is_ip else ('Port', 'Node port')
        stamp = format_time(self._own.clock.wall())
        name = f'{meta["name"]}.{meta["uid"][:8]}.{address}.{reason}'.lower().replace(':', '-').replace('-.', '-0.')
        event = {
            'metadata': {'namespace': meta['namespace'], 'name': name},
            'involvedObject': {
                'apiVersion': 'v1',
                'kind': 'Service',
                'name': meta['name'],
                'namespace': meta['namespace'],
                'uid': meta['uid'],
                'resourceVersion': meta.get('resourceVersion', ''),
            },
            'type': 'Warning',
            'reason': subject + reason,
            'message': f'{noun} {address} {what}',
            'count': 1,
            'firstTimestamp': stamp,
            'lastTimestamp': stamp,
            'source': {'component': 'ipallocator-repair-controller' if is_ip else 'portallocator-repair-controller'},
        }
        if await self._own.ensure(EVENTS, event):
            log.warning('service address', object=key_of(service), reason=subject + reason, address=address)
