"""Compares the addresses of Services with their claims: releases leaked claims and restores lost ones.

Claims and Services are separate keys, so a crash between the two, a restored backup or a direct write to the store
can leave one without the other. Two Services with one address cannot be repaired here (either may be in use):
an event on the one without the claim says so. Reasons and sense of the events are upstream's
(pkg/registry/core/service/ipallocator/controller/repair.go, portallocator/controller/repair.go).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NoReturn

import structlog

from kapi.kinds.core.event import KIND as EVENTS
from kapi.loops.triggers import every
from kapi.registry.addresses import ALLOCATOR, IPS, MANAGED_BY, RANGES, SHOWN_IPS, ServiceAddresses
from kapi.registry.own import OwnWrites
from kapi.storage.base import KeyMissing, Versioned
from kapi.storage.entries import Entry
from kcore.meta.objects import Obj, key_of, labels_of
from kcore.meta.times import format_time

log = structlog.get_logger('kapi.repair')

SERVICES = '/registry/services/'
REPAIR_S = 5.0
ORPHAN_S = 120.0
"""A claim that has had no Service for this long has leaked. It is longer than any request lives."""


@dataclass(frozen=True, slots=True)
class Mismatches:
    """The mismatches between claims and Services. Each pair is a claim's key and a Service."""

    orphans: frozenset[str] = frozenset()
    """The keys of address claims that no Service uses."""
    lost: list[tuple[str, Obj]] = field(default_factory=list)
    """The addresses in use that have no stored claim, each with the oldest Service that uses it."""
    doubles: list[tuple[str, Obj]] = field(default_factory=list)
    """Services whose address is claimed by another Service."""
    outside: list[tuple[str, Obj]] = field(default_factory=list)
    """Services whose address is in no range that this cluster gives away."""


def compare(users: Mapping[str, list[Obj]], claims: Mapping[str, Obj], inside: Iterable[str]) -> Mismatches:
    """Find the mismatches between claims and Services.

    `users` maps a claim's key to the Services with that address, and `inside` holds those of these keys that are within
    a range.
    """
    found = Mismatches(frozenset(claims.keys() - users.keys()))
    within = frozenset(inside)
    for key, services in users.items():
        owner = claims.get(key, {}).get('owner')
        # The owner named in the claim goes first, then the oldest.
        by_right = sorted(
            services, key=lambda s: (key_of(s) != owner, s['metadata'].get('creationTimestamp') or '', key_of(s))
        )
        found.doubles.extend((key, other) for other in by_right[1:])
        if key not in within:
            found.outside.append((key, by_right[0]))
        elif key not in claims:
            found.lost.append((key, by_right[0]))
    return found


class AddressRepair:
    """The repair loop, which every server runs. Conditional writes and fixed event names make several act as one."""

    def __init__(self, own: OwnWrites, addresses: ServiceAddresses) -> None:
        self._own = own
        self._addresses = addresses
        self._since: dict[tuple[str, int], float] = {}
        """The monotonic time at which each unused address claim was first seen, by its key and revision."""

    async def run(self) -> NoReturn:
        await every(REPAIR_S, 'address repair', self.run_once)

    async def run_once(self) -> None:
        """Compare and repair once. Raises StorageError, ApiError."""
        cache = self._own.cache
        addresses = self._addresses
        claims = dict(cache.resource(RANGES).entries)
        users: dict[str, list[Obj]] = {}
        for entry in cache.resource(SERVICES).entries.values():
            for key in addresses.held(entry.obj):
                users.setdefault(key, []).append(entry.obj)
        found = compare(users, {k: e.obj for k, e in claims.items()}, filter(addresses.gives, users))
        shown = {IPS + key.removeprefix(SHOWN_IPS): entry for key, entry in cache.resource(SHOWN_IPS).entries.items()}
        ours = [e for key, e in shown.items() if key not in users and labels_of(e.obj).get(MANAGED_BY) == ALLOCATOR]
        await self._release([claims[key] for key in sorted(found.orphans)] + ours)
        for key, services in users.items():
            if key.startswith(IPS) and key not in shown:
                await addresses.show(key, services[0])
        for key, service in found.lost:
            if await addresses.reserve(key, service):
                log.warning('an address in use was not claimed; claimed again', claim=key, object=key_of(service))
                await self._report(key, service, 'NotAllocated', 'is not allocated; repairing')
        for key, service in found.doubles:
            await self._report(key, service, 'AlreadyAllocated', 'is assigned to several services; recreate this one')
        for key, service in found.outside:
            await self._report(key, service, 'OutOfRange', 'is not in the range of this cluster; recreate the service')

    async def _release(self, orphans: list[Entry]) -> None:
        now = self._own.clock.monotonic()
        self._since = {(e.key, e.rv): self._since.get((e.key, e.rv), now) for e in orphans}
        for orphan in orphans:
            if now - self._since[orphan.key, orphan.rv] < ORPHAN_S:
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
        is_ip = key.startswith(IPS)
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
