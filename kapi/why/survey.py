"""Why the devices of a cluster do not satisfy a claim. It runs the scheduler's search on what the user may read."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.why.findings import NAMES_MAX, Finding, listed
from kcore.allocator.inventory import ANY_NODE, Device, DeviceId, DeviceInventory, DeviceUsage
from kcore.allocator.requests import (
    Alternatives,
    ClassMissing,
    DeviceRequest,
    DeviceSelector,
    OutOfSteps,
    StepLimit,
    requests_of,
)
from kcore.allocator.search import AllocationError, DeviceSearch
from kcore.counts import counted
from kcore.features import ungated
from kcore.meta.devices import DEVICECLASSES, DEVICETAINTRULES, RESOURCECLAIMS, RESOURCESLICES, results_of
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, key_of, labels_of, name_of, status_of
from kcore.pacing import Pacer
from kcore.steps import PAUSE

STEPS_MAX = 50_000
"""The steps that one survey may spend on device selectors, and again on searches."""
STEPS_PER_DEVICE = 100
"""Each device of the cluster raises a survey's STEPS_MAX by this much."""
ITEM_ROWS = 40
"""The cost of looking at a slice, a claim or a device, in the unit of `kcore.steps`."""


class Cause(NamedTuple):
    reason: str
    clause: str
    advice: str
    details: Sequence[str] = ()
    table: Sequence[Sequence[str]] = ()


class Survey:
    """The classes, devices and allocations of the cluster. They are read when the first claim is explained."""

    def __init__(self, reader: Reader, namespace: str) -> None:
        self.reader = reader
        self._namespace = namespace
        self._inventory = DeviceInventory()
        self._usage = DeviceUsage()
        self._holders: dict[DeviceId, list[Obj]] = {}
        self._nodes: dict[str, Mapping[str, str]] | None = None
        self._selecting = StepLimit()
        self._looks = StepLimit()
        self._pacer = Pacer()

    async def explain(self, ref: Ref, title: str, claim: Obj) -> list[Finding]:
        """The findings about a claim that has no allocation. `title` begins a sentence about it."""
        waits = Finding(
            ref, 'WaitsForPod', f'{title} gets its devices when a pod that uses it is scheduled.', severity='waiting'
        )
        classes = {name_of(one): one for one in await self.reader.objects(DEVICECLASSES)}
        if not await self.reader.allowed(Ref(DEVICECLASSES)):
            return [waits]
        try:
            requests = requests_of(claim, classes.get)
        except ClassMissing as e:
            message = f'{title} cannot be allocated: the DeviceClass {e.name} of request {e.request} does not exist.'
            known = f'The cluster has {listed(classes)}.' if classes else 'The cluster has no DeviceClass.'
            advice = "Install the device's driver, which brings its class, or correct deviceClassName."
            return [Finding(Ref(DEVICECLASSES, '', e.name), 'MissingDeviceClass', message, [known], [advice])]
        if not await self.reader.may(Ref(RESOURCESLICES)):
            return [waits]
        await self._read()
        try:
            node = await self._node_for(requests)
            if node is not None:
                sure = node and await self.reader.allowed(Ref(RESOURCECLAIMS))
                return [replace(waits, details=[f'Node {node} has free devices for it.' if sure else ''])]
            causes = await self._causes(requests)
        except AllocationError as e:
            advice = 'Correct what the message names. Guard a missing attribute with has(), or select the driver first.'
            causes = [Cause('AllocationError', 'the search for devices ends with an error', advice, [str(e)])]
        except OutOfSteps:
            advice = 'Narrow its selectors, or use fewer requests and constraints.'
            causes = [Cause('AllocationTooHard', 'the search for devices is too long', advice)]
        return [
            Finding(
                ref,
                one.reason,
                f'{title} cannot be allocated: {one.clause}.',
                one.details,
                [one.advice],
                table=one.table,
            )
            for one in causes
        ]

    async def _read(self) -> None:
        if self._nodes is not None:
            return
        reader = self.reader
        for one in await reader.objects(RESOURCESLICES):
            self._inventory.slice_changed(None, one)
            await self._pacer.spend(ITEM_ROWS)
        for rule in await reader.objects(DEVICETAINTRULES) if reader.serves(DEVICETAINTRULES) else ():
            self._inventory.rule_changed(None, rule)
        scope = '' if await reader.may(Ref(RESOURCECLAIMS)) else self._namespace
        for claim in await reader.objects(RESOURCECLAIMS, scope, containing='"allocation"'):
            self._usage.count(results_of(claim), 1)
            for result in results_of(claim):
                if not result.get('adminAccess'):
                    self._holders.setdefault(DeviceId.of(result), []).append(claim)
            await self._pacer.spend(ITEM_ROWS)
        self._nodes = {name_of(node): labels_of(node) for node in await reader.objects(NODES)}
        if not await reader.allowed(Ref(NODES)):
            self._nodes = {name: {} for name in sorted({ANY_NODE, *self._inventory.nodes})}
        steps = STEPS_MAX + STEPS_PER_DEVICE * self._inventory.size
        self._selecting = StepLimit(steps)
        self._looks = StepLimit(steps)

    async def _node_for(self, requests: Sequence[Alternatives]) -> str | None:
        """The first node on which the requests can be served. Raises AllocationError, OutOfSteps."""
        for name, labels in (self._nodes or {}).items():
            await self._pacer.spend(PAUSE)
            self._looks.spend(self._inventory.shared_pools)
            looks = StepLimit(min(STEPS_MAX, self._looks.left))
            search = DeviceSearch(
                self._inventory.on(name, labels), self._usage, self.reader.gates, self._selecting, looks
            )
            try:
                if search.run(requests) is not None:
                    return name
            finally:
                self._looks.spent += looks.spent
        return None

    async def _causes(self, requests: Sequence[Alternatives]) -> list[Cause]:
        """Why no node can serve the requests: one that lacks devices anywhere, a constraint, or their distribution."""
        for alternatives in requests:
            shortages = [await self._shortage(request) for request in alternatives]
            if all(shortages):
                return [*filter(None, shortages)]
        for constraint in sorted({c for each in requests for one in each for c in one.constraints}):
            eased = [
                tuple(replace(r, constraints=tuple({*r.constraints} - {constraint})) for r in each) for each in requests
            ]
            if await self._node_for(eased) is not None:
                rule = 'all differ' if constraint.distinct else 'agree'
                clause = f'no node has enough free devices that {rule} in {constraint.attribute}'
                details = [f'Without constraint #{constraint.number} it could be allocated.']
                return [Cause('DeviceConstraint', clause, 'Remove the constraint, or ask for fewer devices.', details)]
        return [
            Cause(
                'DevicesOnOtherNodes',
                'no single node can serve all its requests, although each has free devices',
                'All devices of a claim must be usable on one node, and `All` needs every match there to be free. '
                'Ask for fewer devices, or compare with `kctl get resourceslices`.',
            )
        ]

    async def _shortage(self, request: DeviceRequest) -> Cause | None:
        """Explain why a request finds too few devices.

        Its conditions are applied in turn, and the first that leaves too few is reported.
        """
        pools = {pool.id: pool for pool in self._inventory.pools()}
        left = [device for pool in pools.values() for device in pool.devices]
        if not left:
            advice = "Install a driver, or declare devices in a node's configuration (`kctl help devices`)."
            return Cause('NoDevices', 'no ResourceSlice publishes a device', advice)
        search = DeviceSearch(
            [(pool, pool.devices) for pool in pools.values()],
            self._usage,
            self.reader.gates,
            self._selecting,
            self._looks,
        )
        needed = request.count or 1
        rows = [['Step', 'Devices left'], ['published', str(len(left))]]
        for step in self._steps(
            request, search, lambda device: pools[device.id[:2]].complete and not pools[device.id[:2]].flaw
        ):
            kept: list[Device] = []
            lost: list[Device] = []
            for device in left:
                self._looks.spend(1)
                (kept if step.passes(device) else lost).append(device)
                await self._pacer.spend(ITEM_ROWS)
            left = kept
            if lost:
                rows.append([step.title, str(len(left))])
            if len(left) < needed and (lost or len(rows) == 2):
                cause = (
                    step.cause(lost)
                    if lost
                    else Cause('TooFewDevices', 'the cluster has no more', 'Ask for fewer devices.')
                )
                clause = f'its request {request.name} needs {counted(needed, "device")}, and {cause.clause}'
                return cause._replace(clause=clause, table=rows)
        return None

    def _steps(
        self, request: DeviceRequest, search: DeviceSearch, is_settled: Callable[[Device], bool]
    ) -> Iterator[Step]:
        for selector in request.selectors:
            yield self._selecting_step(selector)

        def unsettled(lost: list[Device]) -> Cause:
            pools = listed(dict.fromkeys(f'{device.id.driver}/{device.id.pool}' for device in lost))
            advice = 'Check that the driver has published each slice of the pool, and each device only once.'
            return Cause('PoolIncomplete', f'the pool of the others is incomplete or invalid: {pools}', advice)

        def tainted(lost: list[Device]) -> Cause:
            details = [f'Device {d.id} has the taint {_taint(next(request.untolerated(d)))}.' for d in lost[:NAMES_MAX]]
            advice = 'Add a toleration to the request, or remove the taint from its DeviceTaintRule or ResourceSlice.'
            return Cause('DevicesTainted', 'too few of those that match are without a taint', advice, details)

        def taken(lost: list[Device]) -> Cause:
            details = [
                *islice((f'Device {d.id} {_held(c)}.' for d in lost for c in self._holders.get(d.id, ())), NAMES_MAX)
            ]
            advice = 'Wait until those pods end, delete them, or add devices.'
            return Cause('DevicesTaken', 'too few of those that match are free', advice, details)

        def small(lost: list[Device]) -> Cause:
            advice = 'Request less capacity, or wait until other claims release their shares.'
            return Cause('DeviceCapacity', 'too few have enough capacity left', advice, taken(lost).details)

        def divided(_: list[Device]) -> Cause:
            advice = 'Wait until other parts of the same hardware are released, or ask for a smaller part.'
            return Cause('DeviceCounters', 'the others overlap with devices that are taken', advice)

        if self.reader.gates.is_enabled(ungated.UNFINISHED_POOLS_SKIPPED):
            yield Step('in a complete pool', is_settled, unsettled)
        yield Step('without a taint', lambda device: not any(request.untolerated(device)), tainted)
        yield Step('free', lambda device: request.admin or not self._usage.blocks(device), taken)
        yield Step('with enough capacity', lambda device: search.consumption(request, device) is not None, small)
        yield Step('with enough shared counters', search.has_counters, divided)

    def _selecting_step(self, selector: DeviceSelector) -> Step:
        owner = selector.origin if selector.origin.startswith('class') else 'the request'
        title = f'selector #{selector.number} of {owner}'

        def excluded(lost: list[Device]) -> Cause:
            details = [f'The selector is {" ".join(selector.expression.split())}', *_values(selector.expression, lost)]
            advice = 'Correct the selector, or add such a device. `kctl get resourceslices -o yaml` shows them all.'
            return Cause('NoMatchingDevice', f'{title} excludes {counted(len(lost), "device")}', advice, details)

        return Step(
            title, lambda device: selector.verdict(device, self._selecting, self.reader.gates) is True, excluded
        )


class Step(NamedTuple):
    title: str
    passes: Callable[[Device], bool]
    cause: Callable[[list[Device]], Cause]
    """A function that explains why the given devices fail this condition."""


def _taint(taint: Obj) -> str:
    return f'{taint["key"]}{"=" if taint.get("value") else ""}{taint.get("value", "")}:{taint["effect"]}'


def _held(claim: Obj) -> str:
    users = listed(one['name'] for one in status_of(claim).get('reservedFor') or ())
    return f'belongs to claim {key_of(claim)}, which {f"is reserved for {users}" if users else "no pod uses"}'


def _values(expression: str, devices: Sequence[Device]) -> list[str]:
    """The values that the devices have for the attributes and capacities which an expression mentions."""
    words = set(re.findall(r'\w+', expression))
    found = dict[str, dict[str, None]]()
    for device in devices:
        entries = {**(device.obj.get('attributes') or {}), **(device.obj.get('capacity') or {})}
        for name, entry in {'driver': {'value': device.id.driver}, **entries}.items():
            if name.rpartition('/')[2] in words:
                found.setdefault(name, {})[str(entry.get('value', next(iter(entry.values()))))] = None
    return [f'The excluded devices have {name}: {listed(values)}.' for name, values in found.items()]
