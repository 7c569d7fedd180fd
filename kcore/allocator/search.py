"""Searches one node for devices that satisfy all requests of a pod's claims.

Requests are served in order, each with the first devices that fit, and a dead end takes back the last choice. The first
complete solution counts. Counting ahead skips only dead ends, so it does not change which solution that is.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from functools import cached_property
from itertools import islice
from typing import NamedTuple

from kcore.allocator.capacity import consumption
from kcore.allocator.inventory import Counters, Device, DeviceUsage, Offer, Pool, PoolId, SelectorFailure
from kcore.allocator.requests import Alternatives, DeviceRequest, StepLimit
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import quantity
from kcore.meta.devices import RESULTS_MAX
from kcore.meta.objects import key_of

_ADVICE = (
    'consider using CEL optional chaining (.? followed by orValue()) '
    'or guarding the check with has() for optional fields'
)


class AllocationError(Exception):
    """A claim, a class or a pool is at fault, so that the search has no answer. The text is upstream's."""


class PickedDevice(NamedTuple):
    """A device that the search has chosen for a request."""

    request: DeviceRequest
    device: Device
    consumed: Mapping[str, str]
    """What the request takes of the capacities of a shareable device."""


class DeviceSearch:
    """A search for devices on one node. Selectors are charged to `selecting`, and each device tried to `looks`."""

    def __init__(
        self, offers: Sequence[Offer], usage: DeviceUsage, gates: Gates, selecting: StepLimit, looks: StepLimit
    ) -> None:
        self._offers = offers
        self._usage = usage
        self._gates = gates
        self._selecting = selecting
        self._looks = looks
        self._pools = {pool.id: pool for pool, _ in offers}
        self._strict = gates.is_enabled(ungated.UNFINISHED_POOLS_SKIPPED)
        self._picks: list[PickedDevice] = []
        self._by_claim = Counter[int]()
        """The number of picks, by the identity of their claim."""
        self._taken: dict[Device, list[PickedDevice]] = {}
        self._values: dict[tuple[int, int], list[object]] = {}
        """The attribute values of the picks, by the identity of their claim and the number of its constraint."""
        self._left: dict[PoolId, Counters] = {}
        self._all: dict[DeviceRequest, list[Device]] = {}
        self._has_errors = False
        """Whether the advance count of devices met an error.

        Then the search skips nothing, so that it reports the error.
        """

    @cached_property
    def _devices(self) -> list[Device]:
        usable = (found for pool, found in self._offers if not self._strict or (pool.complete and not pool.flaw))
        devices = [device for found in usable for device in found]
        self._looks.spend(len(devices) // 10)
        return devices

    def run(self, requests: Sequence[Alternatives]) -> list[PickedDevice] | None:
        """The devices for the requests, or None. Raises AllocationError, OutOfSteps."""
        self._measure(requests)
        if not self._has_enough(requests):
            return None
        choices: list[Iterator[bool]] = []
        while len(choices) < len(requests):
            choices.append(self._ways(requests[len(choices)]))
            while not next(choices[-1], False):
                choices.pop()
                if not choices:
                    return None
        return self._picks

    def consumption(self, request: DeviceRequest, device: Device) -> Mapping[str, str] | None:
        """What a request would take of a device's capacities; None if too little is left."""
        if not device.shareable and not request.capacity:
            return {}
        found = consumption(
            request.capacity, device.obj, fractions=self._gates.is_enabled('DRAFractionalCapacityRange')
        )
        for name, amount in (found or {}).items():
            used = self._usage.consumed(device.id).get(name, Decimal())
            used += sum(quantity.parse(pick.consumed.get(name, 0)) for pick in self._taken.get(device, ()))
            if used + quantity.parse(amount) > quantity.parse(device.obj['capacity'][name]['value']):
                return None
        return found if found is None or device.shareable else {}

    def has_counters(self, device: Device) -> bool:
        """Whether a device's pool has enough left of the counters that the device shares with others."""
        if not self._needs_counters(device):
            return True
        left = self._counters(self._pools[device.id.driver, device.id.pool])
        return all(amount >= device.counters.get(name, 0) for name, amount in left.items())

    def _measure(self, requests: Sequence[Alternatives]) -> None:
        """Find the devices of requests in mode `All`, and refuse a claim that needs more than an allocation holds."""
        totals = Counter[str]()
        for alternatives in requests:
            self._all |= {one: self._every_match(one) for one in alternatives if not one.count}
            totals[key_of(alternatives[0].claim)] += min(map(self._size, alternatives))
        for key, total in totals.items():
            if total > RESULTS_MAX:
                raise AllocationError(
                    f'claim {key}: number of requested devices {total} exceeds the claim limit of {RESULTS_MAX}'
                )

    def _size(self, request: DeviceRequest) -> int:
        return request.count or len(self._all[request])

    def _every_match(self, request: DeviceRequest) -> list[Device]:
        for pool, _ in self._offers:
            if pool.flaw or not pool.complete:
                state = 'invalid' if pool.complete else 'being updated'
                raise _fault(request, f'asks for all devices, but resource pool {pool} is currently {state}')
        return [d for d in self._devices if self._selects(request, d) and self.consumption(request, d) is not None]

    def _has_enough(self, requests: Sequence[Alternatives]) -> bool:
        """Whether the devices suffice for all requests together. Otherwise every permutation would be tried in vain."""
        exclusive = [each for each in requests if not any(one.admin for one in each)]
        if len(exclusive) < 2:
            return True
        needed = sum(min(map(self._size, each)) for each in exclusive)
        for device in self._devices:
            if any(self._may_fit(one, device) for each in exclusive for one in each):
                needed -= needed if device.shareable else 1
            if needed <= 0:
                return True
        return self._has_errors or needed <= 0

    def _ways(self, alternatives: Alternatives) -> Iterator[bool]:
        """Yield once for each way to serve a request. Meanwhile its devices are picked."""
        for request in alternatives:
            if self._by_claim[id(request.claim)] + self._size(request) > RESULTS_MAX:
                continue
            if request.count:
                yield from self._some(request, request.count, 0)
            elif self._all[request]:
                yield from self._each(request, self._all[request])

    def _some(self, request: DeviceRequest, needed: int, start: int) -> Iterator[bool]:
        if not needed:
            yield True
            return
        devices = self._devices
        ahead = (i for i in range(start, len(devices)) if self._may_fit(request, devices[i]))
        if needed > 1 and next(islice(ahead, needed - 1, None), None) is None and not self._has_errors:
            return
        for i in range(start, len(devices)):
            pick = self._try(request, devices[i])
            if pick and self._agrees(pick):
                self._take(pick)
                yield from self._some(request, needed - 1, i + 1)
                self._give_back()

    def _each(self, request: DeviceRequest, devices: Sequence[Device]) -> Iterator[bool]:
        if not devices:
            yield True
            return
        pick = self._try(request, devices[0])
        if pick:
            if not self._agrees(pick):
                why = 'because a claim constraint would not be satisfied'
                raise _fault(request, f'cannot add device {devices[0].id} {why}')
            self._take(pick)
            yield from self._each(request, devices[1:])
            self._give_back()

    def _may_fit(self, request: DeviceRequest, device: Device) -> bool:
        """Whether a device can be picked next. An error is left for the search itself, which may never meet it."""
        try:
            pick = self._try(request, device)
            return pick is not None and self._agrees(pick)
        except AllocationError:
            self._has_errors = True
            return True

    def _try(self, request: DeviceRequest, device: Device) -> PickedDevice | None:
        """A pick of the device for the request; None if the device does not fit. Constraints are not checked."""
        self._looks.spend(1 + (len(request.selectors) + len(request.constraints)) // 4)
        if not self._strict:
            flaw = self._pools[device.id.driver, device.id.pool].flaw
            if flaw:
                raise AllocationError(f'pool {device.id.pool} is invalid: {flaw}')
        picks = () if device.shareable else self._taken.get(device, ())
        if request.admin:
            if any(pick.request.claim is request.claim for pick in picks):
                return None
        elif picks or self._usage.blocks(device):
            return None
        if not self._selects(request, device):
            return None
        consumed = self.consumption(request, device)
        if consumed is None:
            return None
        if not self.has_counters(device) or (device.taints and any(request.untolerated(device))):
            return None
        return PickedDevice(request, device, consumed)

    def _selects(self, request: DeviceRequest, device: Device) -> bool:
        for selector in request.selectors:
            verdict = selector.verdict(device, self._selecting, self._gates)
            if isinstance(verdict, SelectorFailure):
                message = verdict.message
                where = f'{selector.origin}: selector #{selector.number}'
                if self._gates.is_enabled(ungated.SELECTOR_ERRORS_NAME_DEVICE):
                    where += f' on device {device.id}'
                    message += f'. {_ADVICE}' if verdict.lacks_key else ''
                raise AllocationError(f'{where}: CEL runtime error: {message}')
            if not verdict:
                return False
        return True

    def _agrees(self, pick: PickedDevice) -> bool:
        for constraint in pick.request.constraints:
            value = pick.device.attribute(constraint.attribute)
            others = self._values.get((id(pick.request.claim), constraint.number))
            if value is None or (others and (value in others) == constraint.distinct):
                return False
        return True

    def _needs_counters(self, device: Device) -> bool:
        """Whether a pick would use up counters. All shares of a device use them only once."""
        return bool(device.counters) and not (device.shareable and (device.id in self._usage or device in self._taken))

    def _counters(self, pool: Pool) -> Counters:
        if pool.id not in self._left:
            self._looks.spend(len(pool.devices))
            self._left[pool.id] = dict(pool.counters)
            for device in pool.devices:
                if device.id in self._usage:
                    self._draw(device, 1)
        return self._left[pool.id]

    def _draw(self, device: Device, sign: int) -> None:
        left = self._left[device.id.driver, device.id.pool]
        for name, amount in device.counters.items():
            left[name] = left.get(name, 0) - sign * amount

    def _take(self, pick: PickedDevice) -> None:
        request, device, _ = pick
        if self._needs_counters(device):
            self._draw(device, 1)
        self._picks.append(pick)
        self._by_claim[id(request.claim)] += 1
        self._taken.setdefault(device, []).append(pick)
        for constraint in request.constraints:
            values = self._values.setdefault((id(request.claim), constraint.number), [])
            values.append(device.attribute(constraint.attribute))

    def _give_back(self) -> None:
        request, device, _ = self._picks.pop()
        self._by_claim[id(request.claim)] -= 1
        self._taken[device].pop()
        if not self._taken[device]:
            del self._taken[device]
        for constraint in request.constraints:
            self._values[id(request.claim), constraint.number].pop()
        if self._needs_counters(device):
            self._draw(device, -1)


def _fault(request: DeviceRequest, text: str) -> AllocationError:
    return AllocationError(f'claim {key_of(request.claim)}, request {request.name.rpartition("/")[2]}: {text}')
