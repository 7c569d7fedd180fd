"""What a controller is: one decorated async function over keys, and what it may use.

Level-triggered: the function gets a key, never an event, and works from the caches' present state. It returns None
(done), `Result(after_s=…)` (look again later), raises `Terminal` (retrying cannot help) or anything else (back-off).
Theory: controller-runtime pkg/reconcile/reconcile.go.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, cast

from kclient.api import Client
from kclient.discovery import Discovery, discover
from kclient.events import EventRecorder
from kclient.informer import Informer, InformerSet, by_namespace
from kclient.model import Propagation
from kclient.queue import WorkQueue
from kclient.store import IndexFn, Objects
from kcontrol.claim import selects
from kcontrol.config import ControlConfig
from kcontrol.expectations import Expectations
from kcontrol.figures import Figures
from kcontrol.templates import Templates
from kcore.ages import DeletionDeadlines
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.env import Env
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, controller_of, deleting, key_of, namespace_of, status_of
from kcore.meta.patch import two_way_merge_patch
from kcore.pacing import SharedPacer

CONTROLLER_INDEX = 'controller'
NAMESPACE_INDEX = 'namespace'
DISCOVERY_S = 30.0
"""How long the result of API discovery is cached."""
PACED_CATCH_UP_S = 0.1
"""At Kubernetes' pace, the delay until a controller looks again for its own write.

That pass comes even if the write has shown meanwhile. A later one would follow changes that upstream overlooks.
"""
PACED_FROM = 50
PACE_MIN_S = 0.2
PACE_PER_OBJECT_S = 0.0001
OBJECT_ROWS = 4
"""The cost of one pod in a ReplicaSet's pass, in the unit of `kcore.steps`."""


@dataclass(frozen=True, slots=True)
class Result:
    """Reconcile this key again after so many seconds, even if nothing changes."""

    after_s: float
    settle_s: float | None = None
    """Marks a routine pass, which finds nothing new this long after the last change; see `kcore.routine`."""


class Terminal(Exception):
    """This key cannot succeed until its object changes."""


Reconcile = Callable[['Ctx', str], Awaitable[Result | None]]
Keys = Callable[['Ctx', Obj | None, Obj | None], Iterable[str]]
"""A function that maps a change (context, old, new) to the keys of the primary resource to reconcile."""
FieldSelectors = Mapping[Resource, str]
"""A field selector for each resource of which a controller caches only some objects, as with Secrets."""


def own_key(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The changed object's own key."""
    obj = new if new is not None else old
    return (key_of(obj),) if obj is not None else ()


def no_keys(_c: Ctx, _old: Obj | None, _new: Obj | None) -> Iterable[str]:
    """Map a change to no keys, for a resource that the controller only reads."""
    return ()


@dataclass(frozen=True, slots=True)
class Watching:
    """A further resource that a controller watches, and how its changes map to keys."""

    resource: Resource
    keys: Keys
    indexers: dict[str, IndexFn] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Controller:
    """A declared controller; `manager` runs it."""

    name: str
    primary: Resource
    reconcile: Reconcile
    owns: tuple[Resource, ...] = ()
    watches: tuple[Watching, ...] = ()
    workers: int = 1
    concerns: Keys = own_key
    """Maps a change of the primary resource to the keys to reconcile."""
    only: FieldSelectors = field(default_factory=dict, compare=False)

    @property
    def resources(self) -> tuple[Resource, ...]:
        return (self.primary, *self.owns, *(w.resource for w in self.watches))


@dataclass(frozen=True, slots=True)
class Loop:
    """A controller that does not work key by key. Its `run` lasts as long as the leadership."""

    name: str
    run: Callable[[Ctx], Awaitable[object]]
    resources: tuple[Resource, ...] = ()
    """The resources that the server must have for this controller to run."""
    only: FieldSelectors = field(default_factory=dict, compare=False)


def controller(
    name: str,
    *,
    primary: Resource,
    owns: Iterable[Resource] = (),
    watches: Iterable[Watching] = (),
    workers: int = 1,
    concerns: Keys | None = None,
    only: FieldSelectors | None = None,
) -> Callable[[Reconcile], Controller]:
    """Declare the decorated function as a controller.

    A change of an object in `owns` enqueues its controlling owner, and every possible adopter when it has none.
    `concerns` selects the changes of the primary resource to reconcile; by default all.
    `only` limits what the controller's caches hold.
    """

    def declare(reconcile: Reconcile) -> Controller:
        keys = concerns if concerns is not None else own_key
        return Controller(name, primary, reconcile, tuple(owns), tuple(watches), workers, keys, only or {})

    return declare


def loop(
    name: str, *, needs: Iterable[Resource] = (), only: FieldSelectors | None = None
) -> Callable[[Callable[[Ctx], Awaitable[object]]], Loop]:
    """Declare the function below as a controller that runs by itself. `needs`: what it reads from caches."""
    return lambda run: Loop(name, run, tuple(needs), only or {})


def by_controller(obj: Obj) -> Iterable[str]:
    """Index function: uid of the controlling owner, or '' for an orphan, within its namespace."""
    ref = controller_of(obj)
    return (str(ref['uid']) if ref else f'orphan/{namespace_of(obj)}',)


_INDEXERS = {CONTROLLER_INDEX: by_controller, NAMESPACE_INDEX: by_namespace}


@dataclass(slots=True)
class Ctx:
    """Everything a reconcile may use. One for each controller and term of leadership."""

    client: Client
    """The API client. It refuses writes when the leadership is in doubt."""
    env: Env
    informers: InformerSet
    recorder: EventRecorder
    config: ControlConfig
    queue: WorkQueue[str]
    name: str = ''
    primary: Resource | None = None
    """The resource whose keys the controller gets; None for a Loop."""
    expectations: Expectations = field(default_factory=Expectations)
    figures: Figures = field(default_factory=Figures)
    state: dict[str, Any] = field(default_factory=dict)
    """A controller's own memory for one term of leadership."""
    templates: Templates = field(default_factory=Templates)
    not_before: dict[str, float] = field(default_factory=dict)
    """For each key in work, the monotonic second before which it is not reconciled again."""
    gates: Gates = DEFAULT
    """The cluster's gates. The controllers restart when they change."""
    only: FieldSelectors = field(default_factory=dict)
    pacer: SharedPacer = field(default_factory=SharedPacer)
    """All controllers of a manager share it, because one change of a pod can start a large pass in several."""
    gaps: GapRecorder | None = None
    has_started: bool = False
    """False while the watches report the objects that were there before this term of leadership."""
    _indexed: dict[Resource, Informer] = field(default_factory=dict, init=False)
    """The results of `informer`, which the handlers ask for at every event."""

    @property
    def deadlines(self) -> DeletionDeadlines:
        """The guard against a wrong clock. A controller asks it before deleting an object because of its age."""
        if 'deadlines' not in self.state:
            self.state['deadlines'] = DeletionDeadlines(self.env.clock)
        return cast('DeletionDeadlines', self.state['deadlines'])

    def pace(self, key: str, objects: int, *, weight: float = 1.0) -> None:
        """Declare that this pass handles so many objects, each `weight` times as costly as a ReplicaSet's pod.

        A pass over n objects after each of their n changes would be quadratic. So the passes of a large key keep an
        interval that grows with n, and the changes meanwhile are merged. After a large pass, the next one of any
        controller waits for another event-loop iteration.
        """
        if objects >= PACED_FROM:
            self.pacer.spend(int(objects * weight * OBJECT_ROWS))
            self.not_before[key] = self.env.clock.monotonic() + max(PACE_MIN_S, objects * weight * PACE_PER_OBJECT_S)

    def now(self) -> datetime:
        return self.env.clock.wall()

    def informer(self, r: Resource) -> Informer:
        informer = self._indexed.get(r)
        if informer is None or informer.is_dropped:
            informer = self._indexed[r] = self.informers.get(r, field_selector=self.only.get(r, ''), indexers=_INDEXERS)
        return informer

    def get(self, r: Resource, key: str) -> Obj | None:
        """The cached object with this key, or None. It is shared: do not change it."""
        return self.informer(r).store.get(key)

    def list(self, r: Resource) -> Objects:
        return self.informer(r).store.list()

    def in_namespace(self, r: Resource, namespace: str) -> Objects:
        return self.informer(r).store.by_index(NAMESPACE_INDEX, namespace)

    def indexed(self, r: Resource, by: IndexFn, value: str) -> Objects:
        """The cached objects for which the index function `by` yields `value`.

        `by` must be a module-level function; its first use builds the index.
        """
        name = f'{by.__module__}.{by.__qualname__}'
        store = self.informer(r).store
        store.add_indexer(name, by)
        return store.by_index(name, value)

    def owned(self, r: Resource, owner: Obj) -> Objects:
        """Objects whose controller is `owner`."""
        return self.informer(r).store.by_index(CONTROLLER_INDEX, str(owner['metadata']['uid']))

    def orphans(self, r: Resource, namespace: str) -> Objects:
        """Objects of the namespace that no controller owns."""
        return self.informer(r).store.by_index(CONTROLLER_INDEX, f'orphan/{namespace}')

    async def discovery(self) -> Discovery:
        """The kinds that the server has, as of at most DISCOVERY_S ago. Raises ApiError."""
        now = self.env.clock.monotonic()
        known = self.state.get('discovery')
        if known is None or now - known[0] > DISCOVERY_S:
            known = self.state['discovery'] = now, await discover(self.client)
        return cast('Discovery', known[1])

    def event(self, obj: Obj, type_: Literal['Normal', 'Warning'], reason: str, message: str) -> None:
        self.recorder.event(obj, type_, reason, message)

    def record_gap(self, gap: Gap, case: str, resource: Resource, obj: Obj) -> None:
        """Record that an object has relied on something that Kubernetes lacks; see `kctl help strict`."""
        if self.gaps is not None:
            self.gaps.record_case(gap, case, f'{resource.kind} {key_of(obj)}')

    async def create(self, r: Resource, obj: Obj, *, owner: str | None = None) -> Obj:
        """Create an object.

        With `owner`, a key of this controller, `caught_up(owner)` is false until the cache shows it.
        """
        made = await self.client.create(r, obj)
        if owner is not None:
            self.expectations.created(owner, made, self.env.clock.monotonic())
        return made

    async def delete(
        self,
        r: Resource,
        obj: Obj,
        *,
        conditional: bool = True,
        propagation: Propagation | None = None,
        owner: str | None = None,
    ) -> None:
        """Delete an object; `conditional` on the version that the caller saw, and always on its uid.

        Raises NotFound when it is gone, and Conflict when it has changed. `owner` is as for `create`.
        If facts about other objects justify the deletion, confirm them first with `kclient.confirm`.
        """
        meta = obj['metadata']
        version = meta['resourceVersion'] if conditional else None
        await self.client.delete(
            r, meta['name'], meta.get('namespace'), propagation=propagation, uid=meta['uid'], resource_version=version
        )
        if owner is not None:
            self.expectations.deleted(owner, obj, self.env.clock.monotonic())

    def sees_itself(self, key: str) -> bool:
        """Whether the cache shows this controller's last write to the object of `key` itself."""
        if self.primary is None:
            return True
        informer = self.informer(self.primary)
        return self.expectations.shown(key, informer.store, informer.seen_revision, self.env.clock.monotonic())

    def _wrote(self, r: Resource, obj: Obj) -> None:
        if r == self.primary:
            self.expectations.wrote(key_of(obj), obj, self.env.clock.monotonic())

    def caught_up(self, owner: str, r: Resource) -> bool:
        """Whether the cache of `r` shows all that this controller wrote for `owner`."""
        informer = self.informer(r)
        return self.expectations.satisfied(owner, informer.store, informer.seen_revision, self.env.clock.monotonic())

    async def patch(
        self,
        r: Resource,
        obj: Obj,
        change: Obj,
        *,
        conditional: bool = True,
        subresource: str = '',
        owner: str | None = None,
    ) -> Obj:
        """Merge `change` into `obj`; `conditional` on the version that the caller saw (raises Conflict).

        `owner` is as for `create`.
        """
        meta = obj['metadata']
        body = _pinned(obj, change, conditional)
        new = await self.client.patch(r, meta['name'], body, meta.get('namespace'), subresource=subresource)
        self._wrote(r, new)
        if owner is not None:
            self.expectations.created(owner, new, self.env.clock.monotonic())
        return new

    async def patch_status(self, r: Resource, obj: Obj, status: Obj, *, conditional: bool = True) -> bool:
        """Bring `obj.status` to `status`; fields that `status` lacks are removed. False when nothing differs."""
        change = two_way_merge_patch({'status': status_of(obj)}, {'status': status})
        if not change:
            return False
        await self.patch(r, obj, change, conditional=conditional, subresource='status')
        return True


def _pinned(obj: Obj, change: Obj, conditional: bool) -> Obj:
    """Add the object's uid to a patch as a precondition, and with `conditional` also its resourceVersion."""
    meta = obj['metadata']
    pin = {'uid': meta['uid']} | ({'resourceVersion': meta['resourceVersion']} if conditional else {})
    return {**change, 'metadata': {**(change.get('metadata') or {}), **pin}}


def controller_keys(kind: Resource) -> Keys:
    """Keys of the controlling owners (before and after) that are of `kind`, or of every orphan's possible adopters."""

    def keys(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
        found: dict[str, None] = {}
        for obj in (old, new):
            if obj is None:
                continue
            ref = controller_of(obj)
            if ref is None:
                if obj is new and not deleting(obj):
                    found.update(dict.fromkeys(_adopters(c, kind, obj)))
            elif ref.get('kind') == kind.kind and ref.get('apiVersion') == kind.api_version:
                found[f'{namespace_of(obj)}/{ref["name"]}' if kind.namespaced else str(ref['name'])] = None
        return found

    return keys


def _adopters(c: Ctx, kind: Resource, orphan: Obj) -> Iterable[str]:
    """Owners of the namespace whose selector matches an orphan."""
    if not c.informer(kind).store:
        return ()
    return (key_of(o) for o in c.in_namespace(kind, namespace_of(orphan)) if selects(o, orphan))
