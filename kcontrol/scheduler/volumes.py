"""Claims, volumes and storage classes: where the data of a pod is, or can be. Pure.

A claim that waits for its first consumer gets its volume, or the node that a volume is made for, with the placement of
a pod. Until the informers show that, the choice is remembered, so that no other pod counts on the same volume.
Source: pkg/scheduler/framework/plugins/volumebinding/binder.go, volume_binding.go.
"""

from collections import Counter
from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass

from kclient.store import Store
from kcontrol.freevolumes import FreeVolumes, VolumeSearch
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.terms import Labels
from kcontrol.volumes import (
    BIND_COMPLETED,
    SELECTED_NODE,
    WAIT_FOR_FIRST_CONSUMER,
    by_reservation,
    class_allows_node,
    class_of,
    is_held_elsewhere,
    is_reachable_from,
    requested_size,
    reserved_for,
)
from kcore.contracts.localvolumes import STORE_KEY, store_of
from kcore.meta import quantity
from kcore.meta.objects import Obj, annotations_of, controller_of, deleting, get_path, key_of, name_of, uid_of
from kcore.meta.selectors import from_label_selector

NO_PROVISIONER = 'kubernetes.io/no-provisioner'
NODE_CONFLICT = "node(s) didn't match PersistentVolume's node affinity"
HELD_ELSEWHERE = "node(s) were not on the machine that has a PersistentVolume's data"
BIND_CONFLICT = "node(s) didn't find available persistent volumes to bind"
NO_SPACE = 'node(s) did not have enough free storage'
NO_VOLUME = 'node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)'


@dataclass(frozen=True, slots=True)
class Choice:
    """The volume bindings and provisioning that must complete before a pod can be bound to a node."""

    node: str
    bind: tuple[tuple[Obj, Obj], ...] = ()
    """Volumes, each with the claim that is to get it."""
    provision: tuple[Obj, ...] = ()
    """Claims whose volume is to be made for the node."""

    def __bool__(self) -> bool:
        return bool(self.bind or self.provision)

    def provisions(self, claim: Obj) -> bool:
        return uid_of(claim) in map(uid_of, self.provision)


@dataclass(frozen=True, slots=True)
class Delayed:
    """A WaitForFirstConsumer claim, which is bound when its pod is placed."""

    claim: Obj
    node: str
    """The node for which the claim's volume is already being provisioned; empty if there is none."""
    reserved: Obj | None
    """The volume that is reserved or chosen for the claim. No other will do then."""
    free: VolumeSearch
    storage: Obj
    rooms: Sequence[Obj] | None
    """The CSIStorageCapacities that have enough space for the claim; None if capacity is not tracked."""

    def volume_on(self, node: NodeInfo, taken: Container[str]) -> Obj | None:
        """The best existing volume that `node` can reach, apart from those named in `taken`."""
        volume = self.reserved
        if volume is None:
            return self.free.best(node.name, node.labels, taken)
        return volume if name_of(volume) not in taken and is_reachable_from(volume, node.name, node.labels) else None


@dataclass(frozen=True, slots=True)
class VolumeNeeds:
    """What the claims of one pod ask of its node."""

    bound: tuple[Obj | None, ...]
    """The volumes of the pod's bound claims; None for one that does not exist."""
    delayed: tuple[Delayed, ...]
    """The claims that wait for this pod, smallest first, so that small ones do not take the large volumes."""

    def on(self, node: NodeInfo) -> Choice | str:
        """The volume choices that the pod needs to run on `node`, or why it cannot run there."""
        if None in self.bound:
            return NO_VOLUME
        if any(is_held_elsewhere(v, node.labels) for v in self.bound if v is not None):
            return HELD_ELSEWHERE
        if not all(is_reachable_from(v, node.name, node.labels) for v in self.bound if v is not None):
            return NODE_CONFLICT
        bind: list[tuple[Obj, Obj]] = []
        provision: list[Obj] = []
        for one in self.delayed:
            if one.node and one.node != node.name:
                return BIND_CONFLICT
            found = None if one.node else one.volume_on(node, {name_of(v) for v, _ in bind})
            if found is not None:
                bind.append((found, one.claim))
            elif not _can_be_made(one, node.labels):
                return BIND_CONFLICT
            elif one.rooms is not None and not any(_reaches(room, node.labels) for room in one.rooms):
                return NO_SPACE
            else:
                provision.append(one.claim)
        return Choice(node.name, tuple(bind), tuple(provision))

    def shares(self, node: NodeInfo) -> list[tuple[int, int]]:
        """For each class, the bytes that the claims ask for and those that they find on `node`.

        Existing volumes count if the choice has any, and otherwise the capacities from which volumes would be made.
        """
        choice = self.on(node)
        if isinstance(choice, str):
            return []
        asked = Counter[str]()
        found = Counter[str]()
        for volume, claim in choice.bind:
            asked[class_of(claim)] += int(requested_size(claim))
            found[class_of(claim)] += quantity.value(get_path(volume, 'spec.capacity.storage') or 0)
        for one in () if choice.bind else self.delayed:
            room = next((room for room in one.rooms or () if _reaches(room, node.labels)), None)
            if room:
                asked[class_of(one.claim)] += int(requested_size(one.claim))
                found[class_of(one.claim)] = quantity.value(room.get('capacity') or 0)
        return [(amount, found[name]) for name, amount in asked.items()]


def _can_be_made(one: Delayed, labels: Labels) -> bool:
    beside_source = store_of(one.claim) in ('', labels.get(STORE_KEY))
    return (
        beside_source
        and one.storage.get('provisioner') not in (None, '', NO_PROVISIONER)
        and class_allows_node(one.storage, labels)
    )


def _reaches(room: Obj, labels: Labels) -> bool:
    topology = room.get('nodeTopology')
    return topology is not None and from_label_selector(topology).matches(labels)


class _VolumeStore(Store):
    """PersistentVolumes, with an index of those that are free and that no choice has taken."""

    def __init__(self) -> None:
        super().__init__({'claim': by_reservation})
        self.free = FreeVolumes()
        self._taken = Counter[str]()

    def put(self, obj: Obj) -> Obj | None:
        old = super().put(obj)
        self._index(name_of(obj))
        return old

    def remove(self, key: str) -> Obj | None:
        old = super().remove(key)
        self._index(key)
        return old

    def take(self, choice: Choice, step: int) -> None:
        """Count the volumes of a choice that is made (`step` 1) or forgotten (-1)."""
        for name in (name_of(volume) for volume, _ in choice.bind):
            self._taken[name] += step
            if not self._taken[name]:
                del self._taken[name]
            self._index(name)

    def _index(self, name: str) -> None:
        self.free.put(name, None if name in self._taken else self.get(name))


class Volumes:
    """The scheduler's view of claims, volumes and classes, with the volumes chosen for pods that are not yet bound."""

    def __init__(self) -> None:
        self.claims, self.classes, self.drivers, self.capacities, self.csi_nodes = (Store({}) for _ in range(5))
        self.volumes = _VolumeStore()
        self.attachments = Store({'node': lambda attachment: (attachment['spec']['nodeName'],)})
        self._chosen: dict[str, dict[str, Choice]] = {}
        """The choices for pods that are not bound yet, by the key of each of their claims and then by the pod's uid."""

    def obstacle(self, pod: PodInfo) -> str:
        """Why the pod's claims rule out every node; empty if that depends on the node."""
        for name, ephemeral in pod.claims:
            claim = self.claims.get(f'{pod.namespace}/{name}')
            if claim is None:
                what = f'persistentvolumeclaim "{name}"'
                maker = 'waiting for ephemeral volume controller to create the'
                return f'{maker} {what}' if ephemeral else f'{what} not found'
            if get_path(claim, 'status.phase') == 'Lost':
                lost = get_path(claim, 'spec.volumeName') or ''
                return f'persistentvolumeclaim "{name}" bound to non-existent persistentvolume "{lost}"'
            if deleting(claim):
                return f'persistentvolumeclaim "{name}" is being deleted'
            if ephemeral and (controller_of(claim) or {}).get('uid') != pod.uid:
                return f'PVC {key_of(claim)} was not created for pod {pod.key} (pod is not owner)'
        if any(not is_bound(claim) and not self._is_delayed(claim) for claim in self.claims_of(pod)):
            return 'pod has unbound immediate PersistentVolumeClaims'
        return ''

    def needs(self, pod: PodInfo) -> VolumeNeeds:
        """What the pod's claims require of its node. Call this only when `obstacle` finds none."""
        claims = list(self.claims_of(pod))
        bound = tuple(self.volumes.get(claim['spec']['volumeName']) for claim in claims if is_bound(claim))
        waiting = sorted((claim for claim in claims if not is_bound(claim)), key=requested_size)
        return VolumeNeeds(bound, tuple(map(self._delayed, waiting)))

    def choose(self, pod: PodInfo, choice: Choice) -> None:
        for key in _claim_keys(pod):
            self._chosen.setdefault(key, {})[pod.uid] = choice
        self.volumes.take(choice, 1)

    def forget(self, pod: PodInfo) -> None:
        """Forget the volume choices that `choose` recorded for the pod."""
        for key in _claim_keys(pod):
            choice = self._chosen[key].pop(pod.uid)
            if not self._chosen[key]:
                del self._chosen[key]
        self.volumes.take(choice, -1)

    def choices_with(self, claim: Obj) -> dict[str, Choice]:
        """The choices of the pods that use the claim, by uid."""
        return dict(self._chosen.get(key_of(claim), {}))

    def bound(self, pod: PodInfo) -> bool:
        """Whether all claims of the pod exist and are bound."""
        claims = list(self.claims_of(pod))
        return len(claims) == len(pod.claims) and all(map(is_bound, claims))

    def claims_of(self, pod: PodInfo) -> Iterable[Obj]:
        found = (self.claims.get(f'{pod.namespace}/{name}') for name, _ in pod.claims)
        return (claim for claim in found if claim is not None)

    def volume_of(self, claim: Obj) -> Obj:
        """The claim's volume; empty if it has none."""
        return self.volumes.get(claim['spec'].get('volumeName')) or {}

    def _is_delayed(self, claim: Obj) -> bool:
        """Whether the claim waits for its first consumer. One that names its volume does not, whatever its class."""
        storage = self.classes.get(class_of(claim)) or {}
        return storage.get('volumeBindingMode') == WAIT_FOR_FIRST_CONSUMER and not get_path(claim, 'spec.volumeName')

    def _delayed(self, claim: Obj) -> Delayed:
        storage = self.classes.get(class_of(claim)) or {}
        node = annotations_of(claim).get(SELECTED_NODE) or ''
        reserved = reserved_for(claim, self.volumes.by_index('claim', key_of(claim)))
        for choice in self.choices_with(claim).values():
            for volume, other in choice.bind:
                if uid_of(other) == uid_of(claim):
                    reserved = volume
            if choice.provisions(claim):
                node = choice.node
        return Delayed(claim, node, reserved, self.volumes.free.search(claim), storage, self._rooms(claim, storage))

    def _rooms(self, claim: Obj, storage: Obj) -> list[Obj] | None:
        driver = self.drivers.get(str(storage.get('provisioner')))
        asked = requested_size(claim)
        if driver is None or not get_path(driver, 'spec.storageCapacity') or not asked:
            return None
        rooms = (c for c in self.capacities.list() if c.get('storageClassName') == name_of(storage))
        return [c for c in rooms if quantity.parse(c.get('maximumVolumeSize') or c.get('capacity') or '-1') >= asked]


def _claim_keys(pod: PodInfo) -> set[str]:
    return {f'{pod.namespace}/{name}' for name, _ in pod.claims}


def is_bound(claim: Obj) -> bool:
    """Whether the binder has completed the claim's binding."""
    return bool(get_path(claim, 'spec.volumeName')) and BIND_COMPLETED in annotations_of(claim)
