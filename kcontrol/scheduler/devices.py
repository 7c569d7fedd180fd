"""ResourceClaims, classes and slices: which devices a pod can get on a node. Pure.

An allocation counts from the decision on, and until the informer shows it, so no device is given twice. The outcome of
a search is kept for all pods whose claims ask for the same, until the node's devices change.
Source: pkg/scheduler/framework/plugins/dynamicresources.
"""

import hashlib
import math
import random
import uuid
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

import orjson

from kclient.store import Store
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, without
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.table import NodeTable
from kcore.allocator.extended import claim_for, classes_by_resource
from kcore.allocator.inventory import ANY_NODE, DeviceInventory, DeviceUsage, PoolId
from kcore.allocator.requests import ClassMissing, OutOfSteps, StepLimit, requests_of
from kcore.allocator.results import allocation_of, build_allocation
from kcore.allocator.search import AllocationError, DeviceSearch, PickedDevice
from kcore.features.gates import Gates
from kcore.meta.devices import EXTENDED_CLAIM, claim_name, is_made_for, results_of
from kcore.meta.objects import Obj, annotations_of, controller_of, deleting, get_path, key_of, name_of, spec_of

LOOKS_MAX = 50_000
"""How often the search on one node may look at a device. An attempt starts no search after about as many looks."""
SELECTOR_STEPS_MAX = 100_000
"""The base of an attempt's budget of evaluation steps for device selectors without a cached result."""
LOOKS_PER_DEVICE = 5
"""Each device of the cluster raises an attempt's limit of examined devices by this much."""
STEPS_PER_DEVICE = 60
"""Each device of the cluster raises an attempt's SELECTOR_STEPS_MAX by this much."""
MEMOS_MAX = 64
"""The most distinct sets of claims for which the outcomes of device searches are cached."""
ALTERNATIVES_MAX = 8
TIMED_OUT = 'timed out trying to allocate devices'


class Outcome(NamedTuple):
    """The result of a search for devices on one node."""

    refusal: str = ''
    """Why the claims cannot be allocated; empty if they can."""
    score: int = 0
    error: bool = False
    """Whether `refusal` is an error, which ends the attempt."""
    unfinished: bool = False
    """Whether the search on this node is incomplete, because the attempt had used up its budget."""


class Use(NamedTuple):
    """A claim of a placed pod, as the decision saw it, with the allocation that it has or is to get."""

    claim: Obj
    allocation: Obj
    mappings: Sequence[Obj] = ()
    """For the claim of extended resources, which does not exist yet: which container uses which request."""

    @property
    def is_new(self) -> bool:
        return allocation_of(self.claim) is None


def _pod_of_extended(claim: Obj) -> tuple[str, ...]:
    owner = controller_of(claim) if annotations_of(claim).get(EXTENDED_CLAIM) == 'true' else None
    return (f'{claim["metadata"]["namespace"]}/{owner["uid"]}',) if owner else ()


class Devices:
    """The scheduler's view of ResourceClaims, classes and devices, including the allocations that are being written."""

    def __init__(self, table: NodeTable, gates: Gates) -> None:
        self.table = table
        self.gates = gates
        self.claims = Store({'pod': _pod_of_extended})
        self.classes = Store({})
        self.inventory = DeviceInventory()
        self.usage = DeviceUsage()
        self.load: Callable[[], object] | None = None
        """A function that starts the device informers; None once they have synced.

        A pod that needs them calls it, and waits.
        """
        self.expired: set[str] = set()
        """The keys of allocated claims whose binding conditions were not met in time."""
        self.chosen: dict[str, tuple[Use, ...]] = {}
        """By uid, the claims of placed pods whose binding has not been handed to a writer yet."""
        self._by_resource: dict[str, str] | None = {}
        self._allocating: set[str] = set()
        self._memos: dict[bytes, dict[Outcome, NodeSet]] = {}
        self._layout = table.layout

    def backed(self, pod: PodInfo) -> dict[str, str]:
        """The pod's extended resources that devices can provide, each with its class."""
        if not self.gates.is_enabled('DRAExtendedResource'):
            return {}
        if self._by_resource is None:
            self._by_resource = classes_by_resource(self.classes.list())
        return {name: self._by_resource[name] for name in pod.requests if name in self._by_resource}

    def claims_of(self, pod: PodInfo) -> list[Obj] | None:
        """The claims that a pod names. None while one is missing, foreign, being deleted or being allocated."""
        found: dict[str, Obj] = {}
        entries = spec_of(pod.obj).get('resourceClaims') if self.gates.is_enabled('DynamicResourceAllocation') else None
        for entry in entries or ():
            name = claim_name(pod.obj, entry)
            if name == '':
                continue
            key = f'{pod.namespace}/{name}'
            claim = self.claims.get(key) if name else None
            if claim is None or deleting(claim) or key in self._allocating:
                return None
            if 'resourceClaimName' not in entry and not is_made_for(claim, pod.obj):
                return None
            found[key] = claim
        return [*found.values()]

    def needs(self, pod: PodInfo, looks: float = math.inf) -> DeviceNeeds | str | None:
        """What a pod needs of its node's devices, or why no node will do. None if it needs nothing."""
        claims = self.claims_of(pod)
        backed = self.backed(pod)
        if claims is None:
            return 'waiting for the resource claims of the pod'
        if not self.gates.is_enabled('DRASchedulerFilterTimeout'):
            looks = math.inf
        try:
            return DeviceNeeds(self, pod, claims, backed, looks) if claims or backed else None
        except ClassMissing as e:
            return str(e)

    def memo(self, key: bytes) -> dict[Outcome, NodeSet]:
        if self._layout != self.table.layout:
            self._layout = self.table.layout
            self._memos = {}
        key = hashlib.sha256(key).digest()  # the claims of one pod can have megabytes
        self._memos[key] = self._memos.pop(key, {})
        if len(self._memos) > MEMOS_MAX:
            del self._memos[next(iter(self._memos))]
        return self._memos[key]

    def forget(self, nodes: Iterable[str]) -> None:
        """Drop the cached outcomes of device searches on these nodes."""
        if not self._memos:
            return
        names = set(nodes)
        if ANY_NODE in names:
            self._memos.clear()
        stale = sum(map(self.table.named, names))
        for memo in self._memos.values():
            for outcome, known in memo.items():
                memo[outcome] = without(known, stale)

    def choose(self, pod: PodInfo, rng: random.Random) -> None:
        """Allocate the claims of a pod on `pod.node`, which has passed the filter, and count the allocations."""
        needs = self.needs(pod)
        assert isinstance(needs, DeviceNeeds), f'{pod.key} was placed, although {needs}'
        uses = needs.on(self.table.by_name[pod.node], lambda: str(uuid.UUID(int=rng.getrandbits(128), version=4)))
        self.chosen[pod.uid] = uses
        self.hold(uses, 1)

    def hold(self, uses: Iterable[Use], sign: int) -> bool:
        """Count a decision's new allocations as used, or with `sign` -1 stop counting them.

        Returns whether usage changed.
        """
        changed = False
        for use in uses:
            if use.is_new:
                changed |= self._count(get_path(use.allocation, 'devices.results') or (), sign)
                if not use.mappings:
                    (self._allocating.add if sign > 0 else self._allocating.discard)(key_of(use.claim))
        return changed

    def claim_changed(self, old: Obj | None, new: Obj | None) -> bool:
        """Take in a change of a claim. Returns whether devices have become free."""
        if new is not None:
            self.claims.put(new)
        elif old is not None:
            self.claims.remove(key_of(old))
        if allocation_of(old or {}) == allocation_of(new or {}):
            return False
        self.expired.discard(key_of(new or old or {}))
        self._count(results_of(new or {}), 1)
        return self._count(results_of(old or {}), -1)

    def class_changed(self, old: Obj | None, new: Obj | None) -> None:
        if new is not None:
            self.classes.put(new)
        else:
            self.classes.remove(name_of(old or {}))
        self._by_resource = None
        self._memos.clear()

    def slice_changed(self, old: Obj | None, new: Obj | None) -> None:
        self.forget(self.inventory.slice_changed(old, new))

    def rule_changed(self, old: Obj | None, new: Obj | None) -> None:
        self.inventory.rule_changed(old, new)
        self._memos.clear()

    def _count(self, results: Iterable[Obj], sign: int) -> bool:
        pools: set[PoolId] = self.usage.count(results, sign)
        if pools:
            self.forget(node for pool in pools for node in self.inventory.nodes_of(pool))
        return bool(pools)


class DeviceNeeds:
    """The claims of one pod during one attempt. Raises ClassMissing."""

    def __init__(self, devices: Devices, pod: PodInfo, claims: list[Obj], backed: dict[str, str], looks: float) -> None:
        self._devices = devices
        self._pod = pod
        self._backed = backed
        self._looks = looks
        self.allocated = [claim for claim in claims if allocation_of(claim) is not None]
        self._claims = claims
        self._open = [claim for claim in claims if allocation_of(claim) is None]
        self._requests = [each for claim in self._open for each in requests_of(claim, devices.classes.get)]
        self.leftovers = devices.claims.by_index('pod', f'{pod.namespace}/{pod.uid}') if backed else []
        """The claims that an earlier attempt has made for the pod's extended resources."""
        size = devices.inventory.size
        self._looks_left = looks + LOOKS_PER_DEVICE * size
        self._selecting = StepLimit(looks / LOOKS_MAX * SELECTOR_STEPS_MAX + STEPS_PER_DEVICE * size)

    @cached_property
    def outcomes(self) -> dict[Outcome, NodeSet]:
        """The nodes on which the result of the device search is cached, grouped by that result."""
        if not self._open and not self._backed:
            return {Outcome(): self._devices.table.all}
        extended, mappings = claim_for(self._pod.obj, self._backed)
        key = orjson.dumps([*map(spec_of, (*self._open, extended)), mappings, self._looks])
        return self._devices.memo(key)

    @property
    def settled_score(self) -> int:
        """What the allocated claims add to the score of every node."""
        total = 0
        for claim in self.allocated:
            served = {result['request'] for result in results_of(claim)}
            for request in get_path(claim, 'spec.devices.requests') or ():
                names = (f'{request["name"]}/{one["name"]}' for one in request.get('firstAvailable') or ())
                total += sum(ALTERNATIVES_MAX - rank for rank, name in enumerate(names) if name in served)
        return total

    def outcome(self, node: NodeInfo) -> Outcome:
        bit = 1 << node.slot
        for outcome, nodes in self.outcomes.items():
            if nodes & bit:
                return outcome
        found = self._search(node)
        if not found.error and not found.unfinished:
            self.outcomes[found] = self.outcomes.get(found, 0) | bit
        return found

    def on(self, node: NodeInfo, new_id: Callable[[], str]) -> tuple[Use, ...]:
        """Allocate the pod's claims on a node that has passed the filter. Returns each claim with its allocation."""
        extended, mappings = self._extended(node)
        picks = self._pick(node, extended, StepLimit(), StepLimit())
        assert picks is not None, f'{self._pod.key} was placed on {node.name}, which lacks its devices'

        def made(claim: Obj) -> Obj:
            return build_allocation(claim, picks, node.name, self._devices.gates, new_id)

        uses = []
        for claim in self._claims:
            existing = allocation_of(claim)
            uses.append(Use(claim, made(claim) if existing is None else existing))
        return (*uses, Use(extended, made(extended), mappings)) if mappings else tuple(uses)

    def _extended(self, node: NodeInfo) -> tuple[Obj, list[Obj]]:
        """The claim for the extended resources that the node does not have itself."""
        lacking = {name: found for name, found in self._backed.items() if name not in node.allocatable}
        return claim_for(self._pod.obj, lacking) if lacking else ({}, [])

    def _pick(self, node: NodeInfo, extended: Obj, selecting: StepLimit, looks: StepLimit) -> list[PickedDevice] | None:
        devices = self._devices
        looks.spend(devices.inventory.shared_pools)
        search = DeviceSearch(
            devices.inventory.on(node.name, node.labels), devices.usage, devices.gates, selecting, looks
        )
        return search.run([*self._requests, *requests_of(extended, devices.classes.get)])

    def _search(self, node: NodeInfo) -> Outcome:
        if self._looks_left <= 0 or self._selecting.left <= 0:
            return Outcome(TIMED_OUT, unfinished=True)
        looks = StepLimit(self._looks)
        try:
            picks = self._pick(node, self._extended(node)[0], self._selecting, looks)
        except AllocationError as e:
            return Outcome(str(e), error=True)
        except OutOfSteps:
            return Outcome(TIMED_OUT, unfinished=looks.left > 0)
        finally:
            self._looks_left -= looks.spent
        if picks is None:
            invalid = any(pool.flaw for pool, _ in self._devices.inventory.on(node.name, node.labels))
            return Outcome('invalid resource pools were encountered' if invalid else 'cannot allocate all claims')
        ranks = {pick.request: pick.request.rank for pick in picks}.values()
        return Outcome(score=sum(ALTERNATIVES_MAX - rank for rank in ranks if rank is not None))
