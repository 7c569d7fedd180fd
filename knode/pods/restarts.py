"""Which containers of a pod run again. Pure.

A rule with the action RestartAllContainers begins a new round of the pod. Each attempt records its round, and one of an
earlier round is outdated: it is stopped, and its container starts as if it had never run. So the records alone tell a
new agent how far such a restart has come. Source: kuberuntime_manager.go computePodActions, KEP-5307, KEP-5532.

A new round keeps the pod's sandbox, address and volumes. The other containers get their stop signal and two seconds,
without preStop hooks.
"""

from collections.abc import Callable
from dataclasses import replace

from kcore.meta.objects import Obj
from kcore.meta.restarts import RESTART_ALL, can_restart_all, rule_action, should_restart
from knode.pods.model import ContainerKind, PodView, containers_of
from knode.runtime.driver import ContainerRecord

RESTARTING_ALL = 'RestartingAllContainers'
"""The reason in the status of a container that is stopped, or waits, because all of its pod's containers restart."""
ROUND_PAUSE_S = 1.0
"""The least time from the exit that ends a round to the next start. There is no other back-off between rounds."""


def with_restart_round(view: PodView) -> PodView:
    """The view with the pod's current round, which counts the restarts of all its containers together."""
    if not can_restart_all(view.spec):
        return view
    latest = [(c, k, r) for c, k in containers_of(view.spec) if k != 'ephemeral' and (r := view.latest(c['name']))]
    causes = [r for c, kind, r in latest if _ends_round(view, c, kind, r)]
    number = max((0, *(r.facts.round for *_, r in latest), *(r.facts.round + 1 for r in causes)))
    ended_at = min((r.finished_s for r in causes if r.facts.round + 1 == number), default=0.0)
    is_recent = abs(view.now - ended_at) < ROUND_PAUSE_S  # the clock may have been set back
    return replace(view, round=number, paused_until=ended_at + ROUND_PAUSE_S if is_recent else None)


def _ends_round(view: PodView, c: Obj, kind: ContainerKind, r: ContainerRecord) -> bool:
    if not r.finished_ns or r.facts.replaced or rule_action(c, r.exit_code) != RESTART_ALL:
        return False
    # The sidecars of a finished pod are stopped, and their exit codes must not revive it.
    return kind != 'sidecar' or not _is_over(view, lambda other: other.finished_ns <= r.finished_ns)


def is_from_earlier_round(view: PodView, record: ContainerRecord) -> bool:
    return record.facts.round < view.round and record.facts.kind != 'ephemeral'


def is_restarting_all(view: PodView) -> bool:
    """Whether the pod is in the middle of a restart of all its containers."""
    return view.paused_until is not None or any(is_from_earlier_round(view, r) for r in view.running())


def will_restart(view: PodView, c: Obj, kind: ContainerKind, record: ContainerRecord) -> bool:
    """Whether a finished attempt is followed by another."""
    if kind == 'ephemeral':
        return False
    if record.facts.replaced or record.facts.reason == RESTARTING_ALL or is_from_earlier_round(view, record):
        return True
    if kind == 'init' and not record.exit_code:
        return False
    return should_restart(view.spec, c, record.exit_code)


def is_finished(view: PodView) -> bool:
    """Whether no container of the pod runs again. Sidecars do not count."""
    return _is_over(view, lambda _: True)


def has_failed_init(view: PodView, counts: Callable[[ContainerRecord], bool] = lambda _: True) -> bool:
    """Whether an init container has failed for good."""
    ends = (_final(view, c, kind) for c, kind in containers_of(view.spec) if kind == 'init')
    return any(r is not None and r.exit_code and counts(r) for r in ends)


def _is_over(view: PodView, counts: Callable[[ContainerRecord], bool]) -> bool:
    ends = (_final(view, c, 'main') for c in view.spec['containers'])
    return has_failed_init(view, counts) or all(r is not None and counts(r) for r in ends)


def _final(view: PodView, c: Obj, kind: ContainerKind) -> ContainerRecord | None:
    """The container's last attempt, if it has ended and no other follows."""
    r = view.latest(c['name'])
    return r if r is not None and r.finished_ns and not will_restart(view, c, kind, r) else None
