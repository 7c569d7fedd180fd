"""What a claim asks for, and whether a device answers one of its requests."""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from kcore.allocator.inventory import Device, SelectorFailure
from kcore.features.gates import Gates
from kcore.meta.devices import tolerates
from kcore.meta.objects import Obj, key_of, name_of, spec_of

VERDICTS_MAX = 64
"""The most results of selectors that are kept for one device."""
EVALUATION_STEPS = 10
"""What the evaluation of a selector costs beyond its units of CEL."""


class ClassMissing(Exception):
    def __init__(self, request: str, name: str) -> None:
        super().__init__(f'request {request}: device class {name} does not exist')
        self.request = request
        self.name = name


class OutOfSteps(Exception):
    """A limit of `StepLimit` is reached."""


class StepLimit:
    """A limit on steps of work, which unlike a timeout gives the same result on any machine."""

    def __init__(self, steps: float = math.inf) -> None:
        self._steps = steps
        self.spent = 0

    @property
    def left(self) -> float:
        return self._steps - self.spent

    def spend(self, steps: int) -> None:
        """Charge some steps. Raises OutOfSteps if none were left."""
        if self.spent >= self._steps:
            raise OutOfSteps
        self.spent += steps


class DeviceSelector(NamedTuple):
    origin: str
    """`class NAME` or `claim NAMESPACE/NAME`."""
    number: int
    expression: str

    def verdict(self, device: Device, effort: StepLimit, gates: Gates) -> bool | SelectorFailure:
        """Whether the selector matches, or its error. Raises OutOfSteps."""
        known = device.verdicts.get(self.expression)
        if known is None:
            from kcore.allocator.selectors import evaluate  # noqa: PLC0415 — most clusters never need CEL here

            effort.spend(EVALUATION_STEPS)
            known, cost = evaluate(self.expression, device.id.driver, device.obj, gates)
            effort.spent += cost
            if len(device.verdicts) >= VERDICTS_MAX:
                device.verdicts.clear()
            device.verdicts[self.expression] = known
        return known


class Constraint(NamedTuple):
    attribute: str
    distinct: bool
    """Whether the devices must all differ in the attribute. Otherwise they must all agree."""
    number: int


@dataclass(frozen=True, slots=True, eq=False)
class DeviceRequest:
    """A device request of a claim: either an `exactly` request, or one alternative of a `firstAvailable`."""

    claim: Obj
    name: str
    """The request's name; `request/alternative` for an alternative."""
    rank: int | None
    """The position among the alternatives."""
    obj: Obj
    device_class: Obj
    selectors: tuple[DeviceSelector, ...]
    constraints: tuple[Constraint, ...]
    count: int
    """The number of devices; 0 for all that match."""
    admin: bool

    @property
    def names(self) -> set[str]:
        """The names under which constraints and configurations refer to the request."""
        return _names(self.name)

    @property
    def capacity(self) -> Obj:
        return (self.obj.get('capacity') or {}).get('requests') or {}

    def untolerated(self, device: Device) -> Iterator[Obj]:
        tolerations = self.obj.get('tolerations') or ()
        return (taint for taint in device.taints if not any(tolerates(one, taint) for one in tolerations))


Alternatives = tuple[DeviceRequest, ...]


def requests_of(claim: Obj, classes: Callable[[str], Obj | None]) -> list[Alternatives]:
    """The requests of a claim, each with its alternatives. `classes` looks up a DeviceClass. Raises ClassMissing."""
    devices = spec_of(claim).get('devices') or {}

    def parse(name: str, rank: int | None, obj: Obj) -> DeviceRequest:
        found = classes(obj['deviceClassName'])
        if found is None:
            raise ClassMissing(name, obj['deviceClassName'])
        selectors = (*_selectors(f'class {name_of(found)}', spec_of(found)), *_selectors(f'claim {key_of(claim)}', obj))
        constraints = tuple(
            Constraint(one.get('matchAttribute') or one['distinctAttribute'], 'matchAttribute' not in one, number)
            for number, one in enumerate(devices.get('constraints') or ())
            if not one.get('requests') or not _names(name).isdisjoint(one['requests'])
        )
        count = 0 if obj.get('allocationMode') == 'All' else obj.get('count') or 1
        return DeviceRequest(claim, name, rank, obj, found, selectors, constraints, count, bool(obj.get('adminAccess')))

    def alternatives_of(request: Obj) -> Alternatives:
        alternatives = request.get('firstAvailable')
        if not alternatives:
            return (parse(request['name'], None, request['exactly']),)
        return tuple(parse(f'{request["name"]}/{one["name"]}', rank, one) for rank, one in enumerate(alternatives))

    return [alternatives_of(request) for request in devices.get('requests') or ()]


def _names(name: str) -> set[str]:
    return {name, name.partition('/')[0]}


def _selectors(origin: str, owner: Obj) -> Iterator[DeviceSelector]:
    return (DeviceSelector(origin, i, one['cel']['expression']) for i, one in enumerate(owner.get('selectors') or ()))
