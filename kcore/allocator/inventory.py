"""The devices that ResourceSlices publish, by pool and by node, and what allocations take of them."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import NamedTuple

from kcore.meta import quantity
from kcore.meta.devices import rule_selects
from kcore.meta.objects import Obj, name_of, spec_of
from kcore.meta.podresources import exactly
from kcore.meta.selectors import selects_node

ANY_NODE = ''
"""Stands for the node of a slice that names none. Its devices may be available on any node."""
PoolId = tuple[str, str]
"""A driver and the name of one of its pools."""
Counters = dict[tuple[str, str], Decimal]
"""Amounts by counter set and counter."""


class SelectorFailure(NamedTuple):
    """Why a CEL selector has no result for a device."""

    message: str
    lacks_key: bool = False


class DeviceId(NamedTuple):
    driver: str
    pool: str
    name: str

    def __str__(self) -> str:
        return '/'.join(self)

    @classmethod
    def of(cls, result: Obj) -> DeviceId:
        """The device of one result of an allocation."""
        return cls(result['driver'], result['pool'], result['device'])


@dataclass(slots=True, eq=False)
class Device:
    id: DeviceId
    obj: Obj
    place: Obj
    """The part of the slice that has the device's `nodeName`, `nodeSelector` or `allNodes`."""
    taints: list[Obj]
    """The taints that keep requests off, including those of DeviceTaintRules."""
    counters: Counters
    verdicts: dict[str, bool | SelectorFailure] = field(default_factory=dict)
    """The cached result of each selector expression for this device. A string is an error message."""

    @property
    def shareable(self) -> bool:
        return bool(self.obj.get('allowMultipleAllocations'))

    def attribute(self, qualified: str) -> tuple[str, object] | None:
        """The type and the value of an attribute. A slice may leave out the domain of its own driver."""
        attributes = self.obj.get('attributes') or {}
        found = attributes.get(qualified) or attributes.get(qualified.removeprefix(f'{self.id.driver}/')) or {}
        return next(iter(found.items()), None)


class Pool:
    """A driver's pool of devices, as its ResourceSlices of the newest generation describe it."""

    def __init__(self, identity: PoolId, slices: Iterable[Obj], rules: Iterable[Obj]) -> None:
        specs = [spec_of(one) for one in sorted(slices, key=name_of)]
        rules = list(rules)
        newest = max(spec['pool'].get('generation', 0) for spec in specs)
        specs = [spec for spec in specs if spec['pool'].get('generation', 0) == newest]
        self.id = identity
        self.complete = len(specs) == specs[0]['pool'].get('resourceSliceCount')
        self.devices = [_device(identity, spec, obj, rules) for spec in specs for obj in spec.get('devices') or ()]
        sets = [one for spec in specs for one in spec.get('sharedCounters') or ()]
        self.counters = _counters(sets, 'name')
        self.flaw = self._flaw(sets)
        """Why the pool is invalid; empty if it is not."""
        self.binds_late = any(device.obj.get('bindingConditions') for device in self.devices)
        self._by_node: dict[str, list[int]] = {}
        for i, device in enumerate(self.devices):
            self._by_node.setdefault(device.place.get('nodeName') or ANY_NODE, []).append(i)
        self._places = [spec for spec in specs if not spec.get('sharedCounters')]

    def __str__(self) -> str:
        return '/'.join(self.id)

    def on(self, node: str, labels: Mapping[str, str]) -> list[Device] | None:
        """The devices that a node can use, in the order in which they are tried. None if no slice is for the node."""
        own = self._by_node.get(node, [])
        others = self._by_node.get(ANY_NODE, ())
        places = {id(self.devices[i].place): self.devices[i].place for i in others}
        reached = {key for key, place in places.items() if _reaches(place, node, labels)}
        found = sorted([*own, *(i for i in others if id(self.devices[i].place) in reached)]) if reached else own
        if found or any(_reaches(place, node, labels) for place in self._places):
            return [self.devices[i] for i in found]
        return None

    def _flaw(self, sets: list[Obj]) -> str:
        names = [one['name'] for one in sets]
        for what, given in (('device', [device.id.name for device in self.devices]), ('counter set', names)):
            for name, count in Counter(given).items():
                if count > 1:
                    return f'duplicate {what} name {name}'
        for device in self.devices if self.complete else ():
            for group, name in sorted(device.counters.keys() - self.counters.keys()):
                return (
                    f'counter {name} not found in counter set {group}'
                    if group in names
                    else f'counter set {group} not found'
                )
        return ''


def _device(pool: PoolId, spec: Obj, obj: Obj, rules: list[Obj]) -> Device:
    identity = DeviceId(*pool, obj['name'])
    taints = [*(obj.get('taints') or ()), *(rule['spec']['taint'] for rule in rules if rule_selects(rule, *identity))]
    return Device(
        identity,
        obj,
        place=obj if spec.get('perDeviceNodeSelection') else spec,
        taints=[taint for taint in taints if taint.get('effect') in {'NoSchedule', 'NoExecute'}],
        counters=_counters(obj.get('consumesCounters') or (), 'counterSet'),
    )


def _counters(sets: Iterable[Obj], key: str) -> Counters:
    return {
        (one[key], name): quantity.parse(counter['value'])
        for one in sets
        for name, counter in (one.get('counters') or {}).items()
    }


def _reaches(place: Obj, node: str, labels: Mapping[str, str]) -> bool:
    selector = place.get('nodeSelector')
    if selector:
        return selects_node(selector, node, labels)
    return place.get('nodeName') == node or bool(place.get('allNodes'))


Offer = tuple[Pool, list[Device]]
"""A pool, and those of its devices that one node can use."""


class DeviceInventory:
    """All slices and DeviceTaintRules. A pool is built when it is first needed after a change."""

    def __init__(self) -> None:
        self._slices: dict[PoolId, dict[str, Obj]] = {}
        self._rules: dict[str, Obj] = {}
        self._pools: dict[PoolId, Pool] = {}
        self._by_node: dict[str, Counter[PoolId]] = {}
        """For each node, how many slices each pool has there."""
        self._nodes: dict[PoolId, Counter[str]] = {}
        self.size = 0
        """The number of devices in all slices."""

    @property
    def nodes(self) -> Iterable[str]:
        """The names of the nodes that ResourceSlices refer to."""
        return self._by_node.keys()

    @property
    def shared_pools(self) -> int:
        """The number of pools that `on` has to examine for every node."""
        return len(self._by_node.get(ANY_NODE, ()))

    def slice_changed(self, old: Obj | None, new: Obj | None) -> set[str]:
        """Record the change of a ResourceSlice, and return the nodes that it may affect."""
        touched: set[str] = set()
        for obj, sign in ((old, -1), (new, 1)):
            if obj is not None:
                spec = spec_of(obj)
                pool = (spec['driver'], spec['pool']['name'])
                node = spec.get('nodeName') or ANY_NODE
                self._pools.pop(pool, None)
                self.size += sign * len(spec.get('devices') or ())
                _count(self._by_node, node, pool, sign)
                _count(self._nodes, pool, node, sign)
                if sign > 0:
                    self._slices.setdefault(pool, {})[name_of(obj)] = obj
                elif pool in self._nodes:
                    del self._slices[pool][name_of(obj)]
                else:
                    del self._slices[pool]
                touched |= {node, *self.nodes_of(pool)}
        return touched

    def rule_changed(self, old: Obj | None, new: Obj | None) -> None:
        self._rules.pop(name_of(old or {}), None)
        if new is not None:
            self._rules[name_of(new)] = new
        self._pools.clear()

    def nodes_of(self, pool: PoolId) -> Iterable[str]:
        """The nodes that the slices of a pool name, with ANY_NODE for those that name none."""
        return self._nodes.get(pool, ())

    def pools(self) -> list[Pool]:
        return [self._pool(identity) for identity in sorted(self._slices)]

    def on(self, node: str, labels: Mapping[str, str]) -> list[Offer]:
        """The pools and devices that a node can use, in search order. Pools with binding conditions come last."""
        pools = map(self._pool, {*self._by_node.get(node, ()), *self._by_node.get(ANY_NODE, ())})
        ordered = sorted(pools, key=lambda pool: (pool.binds_late, pool.id))
        return [(pool, devices) for pool in ordered if (devices := pool.on(node, labels)) is not None]

    def _pool(self, identity: PoolId) -> Pool:
        if identity not in self._pools:
            self._pools[identity] = Pool(identity, self._slices[identity].values(), self._rules.values())
        return self._pools[identity]


def _count[K, V](counts: dict[K, Counter[V]], key: K, value: V, sign: int) -> None:
    inner = counts.setdefault(key, Counter())
    inner[value] += sign
    if not inner[value]:
        del inner[value]
    if not inner:
        del counts[key]


class DeviceUsage:
    """The devices and shares of devices that allocations hold. One that is added twice counts once."""

    def __init__(self) -> None:
        self._holders: dict[DeviceId, Counter[str]] = {}
        """For each device, how often each share is held. The empty share is the whole device."""
        self._consumed: dict[DeviceId, dict[str, Decimal]] = {}

    def __contains__(self, device: DeviceId) -> bool:
        return device in self._holders

    def blocks(self, device: Device) -> bool:
        """Whether a device cannot be allocated again, whatever is left of its capacity."""
        shares = self._holders.get(device.id)
        return shares is not None and ('' in shares or not device.shareable)

    def consumed(self, device: DeviceId) -> Mapping[str, Decimal]:
        return self._consumed.get(device, {})

    def count(self, results: Iterable[Obj], sign: int) -> set[PoolId]:
        """Add or, with -1, remove the results of an allocation. Returns the pools whose use has changed."""
        changed: set[PoolId] = set()
        for result in results:
            if result.get('adminAccess'):
                continue
            device = DeviceId.of(result)
            share = result.get('shareID') or ''
            was_held = share in self._holders.get(device, ())
            _count(self._holders, device, share, sign)
            if was_held != (share in self._holders.get(device, ())):
                changed.add((device.driver, device.pool))
                self._consume(device, exactly(result.get('consumedCapacity')), sign)
        return changed

    def _consume(self, device: DeviceId, amounts: Mapping[str, Decimal], sign: int) -> None:
        if device not in self._holders:
            self._consumed.pop(device, None)
            return
        for name, amount in amounts.items():
            total = self._consumed.setdefault(device, {})
            total[name] = total.get(name, 0) + sign * amount
