"""Writes the scheduler's decisions to ResourceClaims: allocations, reservations, and their end.

An allocation is written onto one version of its claim, which already has the finalizer. Removing the finalizer from
that version therefore voids a write whose fate is unknown. The scheduler does so after a lost answer, and a new leader
does so for its predecessor, before either gives the devices to another claim.
Source of the steps and messages: pkg/scheduler/framework/plugins/dynamicresources (PreBind, Unreserve, PostFilter).

Irreversible: a device is released only for a pod that the scheduler has not bound, that has ended, or that a read does
not find.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from weakref import WeakValueDictionary

import orjson
import structlog

from kclient.api import Client
from kclient.errors import ApiError, Conflict, NotFound, ServerFailed, Timeout, TooManyRequests, Unavailable
from kclient.informer import Informer, strip_managed_fields
from kcontrol.scheduler.core import Core
from kcontrol.scheduler.devices import Use
from kcontrol.scheduler.podinfo import PodInfo
from kcore.allocator.results import allocation_of, binding_failure, unmet_conditions
from kcore.backoff import Backoff
from kcore.env import Env
from kcore.meta.devices import (
    CLAIM_FINALIZER,
    EXTENDED_CLAIM,
    RESOURCECLAIMS,
    claim_name,
    is_reserved_for,
    reserved_for_entry,
)
from kcore.meta.gvk import PODS
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    finalizers_of,
    key_of,
    name_of,
    namespace_of,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.times import format_time

log = structlog.get_logger('kcontrol.scheduler')

AT_ONCE = 64
"""The most pods whose claims are written at once."""
CONFLICTS_MAX = 5
RECHECK_S = 5.0
"""The interval at which a wait for a claim checks again. A relist or the pod's end need not change the claim."""
_UNANSWERED = (Unavailable, Timeout, ServerFailed, TooManyRequests)


class Refused(Exception):
    """The claims of a placed pod cannot be used. The text is upstream's."""


class Reserver:
    def __init__(self, client: Client, env: Env, core: Core) -> None:
        self._client = client
        self._env = env
        self._core = core
        self.informer = Informer(client, RESOURCECLAIMS, transform=strip_managed_fields)
        self.informer.on_change(core.device_claim_changed)
        self.informer.on_change(self._wake)
        self._turns = asyncio.Semaphore(AT_ONCE)
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        """A lock for each claim.

        Pods that share a claim write it in turn, because otherwise all but one would conflict.
        """
        self._changes = WeakValueDictionary[str, asyncio.Event]()

    async def void_earlier_writes(self) -> None:
        """Invalidate the claim allocations that an earlier leader may still have in flight."""
        for claim in self.informer.store.list():
            if CLAIM_FINALIZER in finalizers_of(claim) and allocation_of(claim) is None:
                await self._void(claim)

    async def reserve(self, pod: PodInfo, uses: Sequence[Use], before: Callable[[], Awaitable[None]]) -> list[Obj]:
        """Call `before`, then allocate and reserve a pod's claims. Returns them when the informer shows that.

        Raises Refused, after it has taken back the reservations.
        """
        done: list[Obj] = []
        try:
            try:
                async with self._turns:
                    await before()
                    for use in uses:
                        done.append(await self._create(use.claim) if use.mappings else use.claim)
                        await self._update(done[-1], partial(self._reserve, pod, use))
                        if use.mappings:
                            await self._announce(pod, done[-1], use.mappings)
            finally:
                self._core.devices_settled(uses)
        except (ApiError, Refused) as e:
            await self.unreserve(pod, done)
            raise Refused(str(e)) from None
        return done

    def is_late(self, claims: Sequence[Obj]) -> bool:
        """Whether a device of these claims has a binding condition that is not met yet."""
        return any(unmet_conditions(self._latest(claim)) or binding_failure(self._latest(claim)) for claim in claims)

    async def wait_until_bound(self, pod: PodInfo, claims: Sequence[Obj], timeout_s: float) -> None:
        """Wait until all binding conditions are met. Raises Refused, after it has taken back the reservations."""
        try:
            try:
                async with asyncio.timeout(timeout_s):
                    for claim in claims:
                        await self._until(claim, partial(self._is_bound, pod, claim))
            except TimeoutError:
                self._core.cache.devices.expired.update(key_of(claim) for claim in claims if self.is_late([claim]))
                raise Refused('device binding timeout: context deadline exceeded') from None
        except Refused:
            await self.unreserve(pod, claims)
            raise

    async def unreserve(self, pod: PodInfo, claims: Sequence[Obj]) -> None:
        """Take back a pod's reservations. Those of a pod that is gone stay, so that the controller deallocates."""
        for claim in claims if pod.uid in self._core.cache.assumed else ():
            try:
                await (
                    self._delete(claim) if _is_extended(claim, pod) else self._update(claim, partial(self._leave, pod))
                )
            except (ApiError, Refused) as e:
                log.warning('a reservation was not taken back', object=key_of(claim), err=str(e))

    async def release(self, pod: PodInfo, claim: Obj) -> None:
        """Deallocate this version of a claim, or delete the claim of the pod's extended resources. Raises ApiError."""
        if _is_extended(claim, pod):
            await self._delete(claim)
        else:
            await self._patch(claim, {'status': dict.fromkeys(('allocation', 'reservedFor', 'devices'))})

    async def _create(self, claim: Obj) -> Obj:
        metadata = {**claim['metadata'], 'name': '', 'finalizers': [CLAIM_FINALIZER]}
        return await self._client.create(RESOURCECLAIMS, {**claim, 'metadata': metadata})

    async def _announce(self, pod: PodInfo, claim: Obj, mappings: Sequence[Obj]) -> None:
        status = {'extendedResourceClaimStatus': {'resourceClaimName': name_of(claim), 'requestMappings': mappings}}
        body = {'metadata': {'uid': pod.uid}, 'status': status}
        await self._client.patch(PODS, pod.name, body, pod.namespace, subresource='status')

    async def _delete(self, claim: Obj) -> None:
        with contextlib.suppress(NotFound):
            await self._update(claim, self._unprotect)
            await self._client.delete(RESOURCECLAIMS, name_of(claim), namespace_of(claim), uid=uid_of(claim))

    async def _update(self, claim: Obj, write: Callable[[Obj], Awaitable[Obj]]) -> None:
        """Apply `write` to the newest version of a claim, again after a conflict, and wait for the informer."""
        async with self._locks.setdefault(key_of(claim), asyncio.Lock()):
            current = self._latest(claim)
            for left in reversed(range(CONFLICTS_MAX)):
                try:
                    return await self._shown(await write(current))
                except Conflict:
                    current = await self._get(claim)
                    await self._shown(current)
                    if uid_of(current) != uid_of(claim):
                        raise Refused(f'claim {key_of(claim)} got deleted in the meantime') from None
                    if not left:
                        raise

    async def _reserve(self, pod: PodInfo, use: Use, claim: Obj) -> Obj:
        if deleting(claim):
            raise Refused(f'claim {key_of(claim)} got deleted in the meantime')
        status: Obj = {'reservedFor': [*(status_of(claim).get('reservedFor') or ()), reserved_for_entry(pod.obj)]}
        if not use.is_new:
            if allocation_of(claim) != use.allocation:
                raise Refused(f'claim {key_of(claim)} got deallocated elsewhere in the meantime')
            return claim if is_reserved_for(claim, pod.obj) else await self._patch(claim, {'status': status})
        if allocation_of(claim) is not None:
            raise Refused(f'claim {key_of(claim)} got allocated elsewhere in the meantime')
        if CLAIM_FINALIZER not in finalizers_of(claim):
            claim = await self._patch(claim, {'metadata': {'finalizers': [*finalizers_of(claim), CLAIM_FINALIZER]}})
        status['allocation'] = dict(use.allocation)
        if self._core.cache.gates.is_enabled('DRADeviceBindingConditions'):
            status['allocation']['allocationTimestamp'] = format_time(self._env.clock.wall())
        try:
            return await self._patch(claim, {'status': status})
        except _UNANSWERED:
            await self._void(claim)
            raise

    async def _leave(self, pod: PodInfo, claim: Obj) -> Obj:
        others = [one for one in status_of(claim).get('reservedFor') or () if one['uid'] != pod.uid]
        change = {'status': {'reservedFor': others or None}}
        return await self._patch(claim, change) if is_reserved_for(claim, pod.obj) else claim

    async def _unprotect(self, claim: Obj) -> Obj:
        others = [name for name in finalizers_of(claim) if name != CLAIM_FINALIZER]
        return await self._patch(claim, {'metadata': {'finalizers': others or None}})

    async def _void(self, claim: Obj) -> None:
        """Invalidate all writes in flight that are based on this version of a claim, by changing its version.

        Returns when the informer shows the claim's outcome.
        """
        pause = Backoff(0.1, RECHECK_S, self._env.rng)
        while True:
            try:
                try:
                    latest = await self._unprotect(claim)
                except Conflict:
                    latest = await self._get(claim)
                if _version(latest) != _version(claim) or deleting(claim):
                    return await self._shown(latest)
            except NotFound:
                return None
            except ApiError as e:
                log.warning('an allocation is in doubt', object=key_of(claim), err=str(e))
                if not isinstance(e, _UNANSWERED):
                    return None
            await asyncio.sleep(pause.next())

    def _is_bound(self, pod: PodInfo, claim: Obj) -> bool:
        latest = self.informer.store.get(key_of(claim)) or {}
        if pod.uid not in self._core.cache.assumed or not is_reserved_for(latest, pod.obj):
            raise Refused(f'claim {key_of(claim)} got deallocated elsewhere in the meantime')
        failed = binding_failure(latest)
        if failed:
            said = orjson.dumps(failed.get('message', '')).decode()
            raise Refused(
                f'device binding failed: claim={name_of(claim)}, reason={failed.get("reason")}, message={said}'
            )
        return not unmet_conditions(latest)

    def _latest(self, claim: Obj) -> Obj:
        known = self.informer.store.get(key_of(claim))
        return known if known is not None and uid_of(known) == uid_of(claim) else claim

    async def _get(self, claim: Obj) -> Obj:
        return await self._client.get(RESOURCECLAIMS, name_of(claim), namespace_of(claim))

    async def _patch(self, claim: Obj, change: Obj) -> Obj:
        """Patch a claim or its status, on the condition that it still has this version."""
        pin = {'uid': uid_of(claim), 'resourceVersion': claim['metadata']['resourceVersion']}
        body = {**change, 'metadata': {**change.get('metadata', {}), **pin}}
        part = 'status' if 'status' in change else None
        return await self._client.patch(RESOURCECLAIMS, name_of(claim), body, namespace_of(claim), subresource=part)

    async def _shown(self, claim: Obj) -> None:
        await self._until(claim, lambda: self.informer.seen_revision >= _version(claim))

    async def _until(self, claim: Obj, holds: Callable[[], bool]) -> None:
        while not holds():
            changed = self._changes.setdefault(key_of(claim), asyncio.Event())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(RECHECK_S):
                    await changed.wait()

    def _wake(self, old: Obj | None, new: Obj | None) -> None:
        changed = self._changes.pop(key_of(new or old or {}), None)
        if changed is not None:
            changed.set()


def _version(claim: Obj) -> int:
    return int(claim['metadata']['resourceVersion'])


def _is_extended(claim: Obj, pod: PodInfo) -> bool:
    """Whether the scheduler has made the claim for this pod's extended resources."""
    named = (claim_name(pod.obj, entry) for entry in spec_of(pod.obj).get('resourceClaims') or ())
    return annotations_of(claim).get(EXTENDED_CLAIM) == 'true' and name_of(claim) not in named
