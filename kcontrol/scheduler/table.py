"""`NodeTable`: all nodes in slots, and indexes that answer a plugin's question with a set of nodes.

A change only marks its slot. `refresh` brings the indexes up to date, at a cost that depends on the marked slots.
The slots are dense and shuffled, so any run of them is a fair sample of zones and node pools.
"""

import zlib
from collections.abc import Hashable, Mapping
from operator import attrgetter
from typing import Any

from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import Column, NodeSet, members
from kcontrol.scheduler.resources import CPU, MEMORY, Amounts, evenness
from kcontrol.scheduler.terms import Taint

_NOTHING: Mapping[Any, Any] = {}
_VACANT = NodeInfo('', {}, False, (), {}, {})
_PRIORITY = attrgetter('priority')
FEW_LOADS = 50
"""Up to this many `Load` groups, testing each against a node set is faster than listing the set's nodes."""


def _toggle[K](sets: dict[K, NodeSet], key: K, bit: NodeSet) -> None:
    nodes = sets.get(key, 0) ^ bit
    if nodes:
        sets[key] = nodes
    else:
        del sets[key]


class Groups[V](dict[V, NodeSet]):
    """An index of node sets by one property of a node. Nodes whose property is None are left out."""

    def __init__(self) -> None:
        self._of: dict[int, V | None] = {}

    def put(self, slot: int, new: V | None) -> None:
        old = self._of.get(slot)
        if old != new:
            self._of[slot] = new
            for value in (old, new):
                if value is not None:
                    _toggle(self, value, 1 << slot)


class Index[K, V]:
    """An index of node sets by the keys and values of a mapping that each node has, such as its labels."""

    def __init__(self) -> None:
        self._of: dict[int, Mapping[K, V]] = {}
        self._having: dict[K, NodeSet] = {}
        self._values: dict[K, dict[V, NodeSet]] = {}

    def having(self, key: K) -> NodeSet:
        return self._having.get(key, 0)

    def by_value(self, key: K) -> Mapping[V, NodeSet]:
        return self._values.get(key, _NOTHING)

    def distinct(self, key: K, nodes: NodeSet) -> int:
        """How many values of `key` occur among `nodes`."""
        groups = self.by_value(key)
        having = self.having(key)
        if len(groups) == having.bit_count():
            return (nodes & having).bit_count()
        return len([group for group in groups.values() if group & nodes])

    def put(self, slot: int, new: Mapping[K, V]) -> None:
        old = self._of.get(slot, _NOTHING)
        if old is new or old == new:
            return
        self._of[slot] = new
        bit = 1 << slot
        for key, value in old.items() ^ new.items():
            _toggle(self._having, key, bit)
            _toggle(self._values.setdefault(key, {}), value, bit)
            if not self._values[key]:
                del self._values[key]


class Quantities:
    """An amount of each resource for each node."""

    def __init__(self) -> None:
        self._of: dict[int, Amounts] = {}
        self._columns: dict[str, Column] = {}

    def below(self, resource: str, amount: int, nodes: NodeSet) -> NodeSet:
        """The `nodes` that have less than `amount`, which is positive."""
        column = self._columns.get(resource)
        return nodes if column is None else column.below(amount, nodes)

    def put(self, slot: int, new: Amounts) -> None:
        old = self._of.get(slot, _NOTHING)
        if old is new:
            return
        self._of[slot] = new
        bit = 1 << slot
        for name in {**old, **new}:
            before = old.get(name, 0)
            after = new.get(name, 0)
            if before != after:
                column = self._columns.pop(name, None) or Column()
                column.change(bit, before, after)
                if column:
                    self._columns[name] = column


class Load:
    """The nodes that have the same capacity and the same use of it. Resource scores are computed once per load."""

    __slots__ = ('allocatable', 'evenness', 'free', 'key', 'nodes', 'requested', 'scored', 'used')

    def __init__(self, key: Hashable, node: NodeInfo) -> None:
        self.key = key
        self.nodes = 0
        self.allocatable = total = node.allocatable
        self.used = used = dict(node.used)
        self.free = {name: max(0, amount - used.get(name, 0)) for name, amount in total.items()}
        cpu = float(total.get(CPU, 0))
        memory = float(total.get(MEMORY, 0))
        self.requested = float(used.get(CPU, 0)), cpu, float(used.get(MEMORY, 0)), memory
        """Use and capacity of cpu, then of memory. Floats are faster than large integers, and exact up to 64 TiB."""
        self.scored = float(node.scoring_cpu), cpu, float(node.scoring_memory), memory
        """Like `requested`, but with default requests for containers that have none."""
        self.evenness = evenness([used.get(name, 0) / total[name] for name in (CPU, MEMORY) if name in total])


class NodeTable:
    def __init__(self) -> None:
        self.by_name: dict[str, NodeInfo] = {}
        self.by_slot: list[NodeInfo] = []
        self.all: NodeSet = 0
        self.layout = 0
        """Increases when slots or labels change. Sets that were derived from an earlier layout are invalid."""
        self.marked: set[int] = set()
        """The slots whose node or pods have changed since the indexes were last updated."""
        self._replaced: set[int] = set()
        """The slots whose Node object itself has changed since the indexes were last updated."""
        self.labels = Index[str, str]()
        self.images = Index[str, int]()
        self.ports = Index[tuple[str, int], tuple[str, ...]]()
        """An index of nodes by used host ports: (protocol, port), and the addresses on which the port is taken."""
        self.taints = Groups[tuple[Taint, ...]]()
        self.cordoned = Groups[bool]()
        self.features = Groups[frozenset[str]]()
        self.allocatable = Quantities()
        self.free = Quantities()
        self._lowest_priority = Groups[int]()
        self._loads: dict[Hashable, Load] = {}
        self._load_by_slot: list[Load | None] = []

    def put(self, node: NodeInfo) -> None:
        """Add a node, or replace the node of the same name."""
        old = self.by_name.get(node.name)
        self.by_name[node.name] = node
        if old is None:  # one step of a Fisher-Yates shuffle
            self.by_slot.append(node)
            slot = zlib.crc32(node.name.encode()) % len(self.by_slot)
            self._move(self.by_slot[slot], len(self.by_slot) - 1)
            self.all = self.all << 1 | 1
        else:
            slot = old.slot
        self._move(node, slot)
        self.layout += old is None or old.labels != node.labels

    def remove(self, node: NodeInfo) -> None:
        del self.by_name[node.name]
        self._move(self.by_slot[-1], node.slot)
        self.by_slot.pop()
        self._mark_replaced(len(self.by_slot))
        self.all >>= 1
        self.layout += 1

    def named(self, name: str) -> NodeSet:
        node = self.by_name.get(name)
        return 0 if node is None else 1 << node.slot

    def with_pods_below(self, priority: int) -> NodeSet:
        return sum(nodes for lowest, nodes in self._lowest_priority.items() if lowest < priority)

    def loads(self, nodes: NodeSet) -> list[Load]:
        """The groups of equal capacity and usage (`Load`) that `nodes` belong to."""
        if len(self._loads) <= FEW_LOADS:
            return [load for load in self._loads.values() if load.nodes & nodes]
        return [*filter(None, dict.fromkeys(members(nodes, self._load_by_slot)))]

    def refresh(self) -> None:
        for slot in self.marked:
            node = self.by_slot[slot] if slot < len(self.by_slot) else _VACANT
            ports: dict[tuple[str, int], tuple[str, ...]] = {}
            for ip, protocol, port in node.ports:
                ports[protocol, port] = (*ports.get((protocol, port), ()), ip)
            self.ports.put(slot, ports)
            if slot in self._replaced:
                self.labels.put(slot, node.labels)
                self.images.put(slot, node.images)
                self.taints.put(slot, node.taints or None)
                self.cordoned.put(slot, node.unschedulable)
                self.features.put(slot, None if node is _VACANT else node.features)
                self.allocatable.put(slot, node.allocatable)
            self.free.put(slot, self._reload(slot, node).free)
            self._lowest_priority.put(slot, min(map(_PRIORITY, node.pods.values()), default=None))
        self.marked.clear()
        self._replaced.clear()

    def _move(self, node: NodeInfo, slot: int) -> None:
        self.by_slot[slot] = node
        node.slot = slot
        self._mark_replaced(slot)

    def _mark_replaced(self, slot: int) -> None:
        self.marked.add(slot)
        self._replaced.add(slot)

    def _reload(self, slot: int, node: NodeInfo) -> Load:
        bit = 1 << slot
        self._load_by_slot += [None] * (slot + 1 - len(self._load_by_slot))
        old = self._load_by_slot[slot]
        if old is not None:
            old.nodes ^= bit
            if not old.nodes:
                del self._loads[old.key]
        key = (*node.allocatable.items(), node.scoring_cpu, node.scoring_memory, *node.used.items())
        load = self._loads.get(key)
        if load is None:
            load = self._loads[key] = Load(key, node)
        load.nodes |= bit
        self._load_by_slot[slot] = load
        return load
