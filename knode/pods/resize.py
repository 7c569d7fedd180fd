"""In-place resizes: the spec has the desired resources, and the node enforces the allocated ones.

What would not fit even on the empty node is Infeasible; what does not fit beside the other pods is Deferred, and
judged again whenever one of them leaves or shrinks. Source: pkg/kubelet/kubelet.go handlePodResourcesResize and
canResizePod, KEP-1287.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

import structlog

from kcore.meta.objects import Obj
from knode.node.errors import ShimError
from knode.pods.admission import PREFIX, judge
from knode.pods.model import Pending, Resize, containers_of
from knode.pods.resources import amount, limits_of, requests
from knode.pods.state import PodState
from knode.pods.static.manifest import is_mirror, is_static

log = structlog.get_logger('knode.resize')


class Resizer:
    """Handles the in-place resizes of one pod."""

    def __init__(self, state: PodState, pod_pids: int, wake: Callable[[], None]) -> None:
        self._state, self._pod_pids, self._wake = state, pod_pids, wake
        self.pending: Pending | None = None
        """Why the latest resize has not been granted."""
        self.error = ''
        """Why a granted resize could not be carried out."""

    @property
    def is_asked(self) -> bool:
        """Whether the pod keeps running and wants other resources than it was granted."""
        state = self._state
        return is_resized(state.wanted, state.pod) and state.holds_resources and not state.ending

    def update(self, pod: Obj) -> None:
        """Take the API's new version of the pod, except for its resources."""
        self._state.wanted = pod
        self._state.take(held(pod, self._state.pod))
        if not self.is_asked:
            self.pending = None
        self._wake()

    def grant(self) -> None:
        self.pending = None
        self.error = ''
        self._state.take(self._state.wanted)
        self._wake()

    def defer(self, pending: Pending) -> None:
        """Record why the resize is not granted. The pod keeps its resources."""
        if pending != self.pending:
            self.pending = pending
            log.info('resize not granted', object=self._state.key, reason=pending.reason, why=pending.message)
            self._wake()

    async def apply(self, action: Resize) -> None:
        """Apply the granted limits to a running container. Raises ShimError, OSError."""
        state, c = self._state, action.container
        if state.handle is None:
            return
        try:
            await state.driver.resize(state.handle, action.record.id, limits_of(state.pod, c, self._pod_pids))
        except (ShimError, OSError) as e:
            self.error = str(e)
            raise
        self.error = ''
        await state.annotate(action.record, {'resources': c.get('resources') or {}})


def is_resized(wanted: Obj, granted: Obj) -> bool:
    """Whether any container wants other resources than it was granted."""
    given = _by_container(granted)
    return any(given.get(name, resources) != resources for name, resources in _by_container(wanted).items())


def held(wanted: Obj, granted: Obj) -> Obj:
    """The pod as it is wanted, with the resources that were granted."""
    if not is_resized(wanted, granted):
        return wanted
    given = _by_container(granted)
    spec = dict(wanted['spec'])
    for part in ('initContainers', 'containers'):
        if part in spec:
            spec[part] = [{**c, 'resources': given.get(c['name'], c.get('resources') or {})} for c in spec[part]]
    return {**wanted, 'spec': spec}


def _by_container(pod: Obj) -> dict[str, Obj]:
    """The resources of each container by name. Ephemeral containers have none."""
    return {c['name']: c.get('resources') or {} for c, kind in containers_of(pod['spec']) if kind != 'ephemeral'}


def objection(wanted: Obj, others: Iterable[Obj], allocatable: Mapping[str, str], node: Obj | None) -> Pending | None:
    """Why the node does not grant a resize; None if it does. others: the other pods that hold resources."""
    if is_static(wanted) or is_mirror(wanted):
        return Pending('Infeasible', 'In-place resize of static-pods is not supported')
    asked = requests(wanted)
    for name in ('memory', 'cpu'):
        most = amount(name, allocatable.get(name, '0'))
        if asked.get(name, 0) > most:
            text = f"Node didn't have enough capacity: {name}, requested: {asked[name]}, capacity: {most}"
            return Pending('Infeasible', text)
    found = judge(wanted, others, allocatable, node)
    if found.shortages:
        return Pending('Deferred', found.shortages[0].text)
    return Pending('Deferred', found.verdict.message.removeprefix(PREFIX)) if found.verdict is not None else None
