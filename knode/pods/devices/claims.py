"""Checks that a pod's claims are reserved for it, prepares their devices, and reports the devices' health.

The node serves the devices that it declares; a driver's plugin prepares all others. Source: pkg/kubelet/cm/dra.

Irreversible: a claim is unprepared once its pod is listed and ends, unless another pod records the claim, or names it
and has lost its checkpoint.
"""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from kclient.errors import ClientError
from kcore.meta.devices import (
    RESOURCECLAIMS,
    claim_name,
    claim_names,
    extended_claim_name,
    is_made_for,
    is_reserved_for,
    results_of,
)
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, name_of, namespace_of, uid_of
from knode.node.errors import DeviceError
from knode.pods.devices.naming import id_of
from knode.pods.prepared_claims import UNKNOWN, Claim, Given, Health, Path, by_reference

if TYPE_CHECKING:
    from knode.node.devices.declared import Device
    from knode.pods.csi.plugins import Plugins
    from knode.pods.state import PodState

Read = Callable[[Resource, str, str], Awaitable[Obj | None]]
"""Fetches an object by name and namespace."""
NO_PLUGINS = 'it is no declared device of this node, and the plugins of drivers need a node with --pod-network private'


class Claims:
    """Prepares and unprepares the ResourceClaims of the node's pods."""

    def __init__(self, states: Callable[[], Iterable[PodState]] = tuple, plugins: Plugins | None = None) -> None:
        """states: all pods of the node."""
        self._states = states
        self._plugins = plugins
        self.declared: Mapping[str, Device] = {}
        """The node's own devices, by their ids."""
        self.faults: Mapping[str, str] = {}
        """What is wrong with declared devices, by their ids."""
        self.reported: Callable[[str], Health] = lambda _: UNKNOWN
        """Returns the health that a plugin reports for the device with this id."""
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()

    async def prepare(self, state: PodState, read: Read) -> None:
        """Record the pod's devices in its checkpoint; idempotent. Raises DeviceError."""
        pod = state.pod
        entries = [*(pod['spec'].get('resourceClaims') or ()), {'name': ''}]
        claims = [
            self._of_node(state, entry['name'], await _reserved(pod, entry, name, read))
            for entry in entries
            if (name := claim_name(pod, entry) if entry['name'] else extended_claim_name(pod)) != ''
        ]
        for claim in claims:
            if claim['plugins']:
                self._refuse_namesake(state, claim)
                await self._ask_plugins(state, claim)
            claim['ready'] = True
            _record(state, claim)

    def _of_node(self, state: PodState, entry: str, claim: Obj) -> Claim:
        """The claim with its declared devices, and with the drivers that have to prepare the others."""
        found = Claim(entry=entry, name=name_of(claim), uid=uid_of(claim), plugins=[], devices=[], ready=False)
        for result in results_of(claim):
            driver = result['driver']
            which = id_of(result['driver'], result['pool'], result['device'])
            device = self.declared.get(which)
            if device is not None:
                found['devices'].append(_given(which, result['request'], device))
            elif state.driver.capabilities.simulated:  # a simulated machine has every device
                requests = [result['request']]
                found['devices'].append(Given(id=which, requests=requests, declared=True, env={}, paths=[], ignored=[]))
            elif self._plugins is None:
                raise DeviceError(f'DRA driver {driver} is not registered for {which}: {NO_PLUGINS}')
            elif driver not in found['plugins']:
                found['plugins'].append(driver)
        return found

    def _refuse_namesake(self, state: PodState, claim: Claim) -> None:
        """Raise DeviceError while a deleted claim of the same name is still prepared, as after a forced deletion."""
        neighbours = (other for other in self._states() if namespace_of(other.pod) == namespace_of(state.pod))
        for old in (one for other in neighbours if other is not state for one in other.checkpoint.claims):
            if old['plugins'] and old['name'] == claim['name'] and old['uid'] != claim['uid']:
                which = f'old ResourceClaim with same name {old["name"]} and different UID {old["uid"]}'
                raise DeviceError(f'{which} still exists (previous pod force-deleted?!)')

    async def _ask_plugins(self, state: PodState, claim: Claim) -> None:
        from knode.pods.devices import plugins  # noqa: PLC0415 — most nodes have no plugin

        assert self._plugins is not None
        drivers = [await plugins.registered(self._plugins, name) for name in claim['plugins']]
        async with self._locks.setdefault(claim['uid'], asyncio.Lock()):
            if all(known['uid'] != claim['uid'] for known in state.checkpoint.claims):
                _record(state, claim)  # first, so that it is undone even if an answer is lost
            for driver in drivers:
                claim['devices'] += await plugins.prepare(self._plugins.root, driver, namespace_of(state.pod), claim)

    async def unprepare(self, state: PodState) -> None:
        """Let the plugins undo each claim that no other pod of the node has. Raises DeviceError."""
        for claim in [one for one in state.checkpoint.claims if one['plugins']]:
            from knode.pods.devices import plugins  # noqa: PLC0415 — most nodes have no plugin

            async with self._locks.setdefault(claim['uid'], asyncio.Lock()):
                holders = [
                    one for other in self._states() for one in other.checkpoint.claims if one['uid'] == claim['uid']
                ]
                if (
                    self._plugins is not None
                    and all(one is claim for one in holders)
                    and not self._is_used(state, claim)
                ):
                    for name in claim['plugins']:
                        driver = await plugins.registered(self._plugins, name)
                        await plugins.unprepare(self._plugins.root, driver, namespace_of(state.pod), claim)
                _keep(state, [one for one in state.checkpoint.claims if one is not claim])

    def _is_used(self, state: PodState, claim: Claim) -> bool:
        """Whether a pod that has lost its checkpoint, and with it its list of prepared claims, runs with this claim."""
        others = (o for o in self._states() if o is not state and namespace_of(o.pod) == namespace_of(state.pod))
        unknown = (o for o in others if o.handle is not None and not o.checkpoint.claims and not o.ended)
        return any(claim['name'] in claim_names(other.pod) for other in unknown)

    def add_health(self, state: PodState, status: Mapping[str, Any], *, messages: bool) -> None:
        """Put `allocatedResourcesStatus` into the statuses of a pod's containers."""
        containers = {container['name']: container for container in state.pod['spec']['containers']}
        for shown in status.get('containerStatuses') or ():
            listed = [
                {'name': name, 'resources': [*{one['id']: self._health(one, messages) for one in devices}.values()]}
                for name, devices in by_reference(state.checkpoint.claims, containers[shown['name']])
                if devices
            ]
            if listed:
                shown['allocatedResourcesStatus'] = listed

    def _health(self, device: Given, messages: bool) -> Obj:
        which = device.get('device', device['id'])
        if which in self.faults:
            health = Health('Unhealthy', self.faults[which])
        else:
            health = Health('Healthy') if which in self.declared else self.reported(which)
        shown = {'resourceID': device['id'], 'health': health.state}
        return shown | ({'message': health.message} if health.message and messages else {})


async def _reserved(pod: Obj, entry: Obj, name: str | None, read: Read) -> Obj:
    namespace = namespace_of(pod)
    if name is None:
        raise DeviceError(f'pod "{namespace}/{name_of(pod)}": ResourceClaim not created yet')
    try:
        claim = await read(RESOURCECLAIMS, name, namespace)
    except ClientError as e:
        raise DeviceError(f'fetch ResourceClaim {name}: {e}') from e
    if claim is None:
        raise DeviceError(f'fetch ResourceClaim {name}: {RESOURCECLAIMS} "{name}" not found')
    if 'resourceClaimName' not in entry and not is_made_for(claim, pod):
        owner = f'Pod {namespace}/{name_of(pod)} (Pod is not owner)'
        raise DeviceError(f'ResourceClaim {namespace}/{name} was not created for {owner}')
    if not is_reserved_for(claim, pod):
        user = f'pod {name_of(pod)} ({uid_of(pod)})'
        raise DeviceError(f'{user} is not allowed to use ResourceClaim {name} ({uid_of(claim)})')
    return claim


def _given(which: str, request: str, device: Device) -> Given:
    paths = [
        Path(source=source, target=target, read_only=read_only, is_device=is_device)
        for listed, is_device in ((device.files, True), (device.mounts, False))
        for source, target, read_only in listed
    ]
    return Given(id=which, requests=[request], declared=True, env=device.env, paths=paths, ignored=[])


def _record(state: PodState, claim: Claim) -> None:
    _keep(state, [*(one for one in state.checkpoint.claims if one['entry'] != claim['entry']), claim])


def _keep(state: PodState, claims: Iterable[Claim]) -> None:
    state.checkpoint = replace(state.checkpoint, claims=tuple(claims))
    state.unsaved |= state.handle is not None
