"""Decides a pod's next actions, as a pure function of a `PodView`: its spec and its observed containers.

Each attempt (run) of a container has a `ContainerRecord`, which lasts as long as the pod's directory. The plan has
no other memory, so a restarted agent decides as one that never stopped. A round is the time between two restarts of
all of a pod's containers (see `knode.pods.restarts`).

The first restart of a container is immediate. The back-off then doubles with each attempt from 10 s to 300 s, and is
reset by a reboot or a run of ten minutes. Init containers run one after another in each new sandbox. Sidecars are init
containers that only have to have *started*, and hold up nothing once a later container has run. Main containers start
in order, each when the postStart hook of the one before is done. Ephemeral containers start at once.
Source: kuberuntime_manager.go computePodActions, client-go util/flowcontrol/backoff.go.

Irreversible: a restart needs the shim's record of the exit and the cached pod, so it goes on in a partition. Init
containers run again only in a new sandbox of a pod that restarts containers; otherwise the pod fails. A container is
stopped for a probe, a deadline or a changed spec only once the pod is listed, and by probes made since then. A deleted
pod is stopped by the `deletionTimestamp` of its uid in the list or the watch, never by a checkpoint alone.
"""

from collections.abc import Iterable
from random import Random

from kcore.contracts.pace import RELIST_S, RESTART, first_sync_after
from kcore.meta.objects import Obj
from kcore.meta.restarts import restart_policy
from knode.pods.model import (
    BACKOFF_CAP_S,
    Action,
    CloseSandbox,
    ContainerKind,
    Decision,
    OpenSandbox,
    PodFailure,
    PodView,
    Resize,
    Start,
    Stop,
    containers_of,
)
from knode.pods.noticing import shown_running_at
from knode.pods.restarts import RESTARTING_ALL, is_finished, is_from_earlier_round, is_restarting_all, will_restart
from knode.pods.sizes import is_resized, resized_resources
from knode.runtime.driver import ContainerRecord

BACKOFF_BASE_S = 10.0
BACKOFF_RESET_S = 600.0
"""A run that lasts this long resets the container's back-off."""
EXIT_SHOWN_S = 1.0
"""How long the status shows a container's exit before it shows the back-off. A kubelet needs at least this."""
NEW_IMAGE_MESSAGES = {
    'main': 'Container {} definition changed, will be restarted',
    'sidecar': 'Init container {} definition changed',
}
SANDBOX_LOST = PodFailure('SandboxLost', 'The pod sandbox was lost, and its init containers must not run again')


def decide_actions(view: PodView) -> Decision:
    """The actions that the pod needs now, and the time at which to decide again."""
    if view.grace_s is not None or view.failure is not None or is_finished(view):
        return _plan_termination(view)
    if view.is_broken:  # the sandbox has to be replaced
        return _plan_termination(view, replaces=True)
    if is_restarting_all(view):
        outdated = (r for r in view.running() if is_from_earlier_round(view, r))
        return Decision(
            tuple(Stop(r, 0.0, 'killing', prestop=False, reason=RESTARTING_ALL) for r in outdated), view.paused_until
        )
    starts, wake_times = _starts_and_wake_times(view)
    if starts and not view.sandbox:
        return Decision((OpenSandbox(),))
    stops = _stops_and_resizes(view)
    wake_times += shown_running_at(view).values()
    return Decision((*stops, *starts), min(wake_times, default=None))


def would_repeat_init(view: PodView) -> bool:
    """Whether a pod that restarts nothing has lost the sandbox in which one of its init containers has run.

    Its other containers may depend on what that one has done to the sandbox, and it must not run twice.
    """
    inits = (view.latest(c['name']) for c in view.spec.get('initContainers') or () if _runs_once(view.spec, c))
    if not any(r is not None and r.facts.sandbox != view.sandbox and not is_from_earlier_round(view, r) for r in inits):
        return False
    restarts_nothing = all(_runs_once(view.spec, c) for c in view.spec['containers'])
    return restarts_nothing and _needs_init(view) and not is_finished(view)


def _runs_once(spec: Obj, container: Obj) -> bool:
    return restart_policy(spec, container) == 'Never' and not container.get('restartPolicyRules')


def _plan_termination(view: PodView, *, replaces: bool = False) -> Decision:
    """Plan a pod's termination. Sidecars stop last, in reverse order, and then the sandbox is closed.

    All preStop hooks run at once.
    replaces: only the sandbox is replaced, and the containers start again in the next one.
    """
    kinds = containers_of(view.spec)
    running = {r.name: r for r in view.running()}
    sidecars = [r for c, kind in reversed(kinds) if kind == 'sidecar' and (r := running.get(c['name']))]
    others = [r for c, kind in kinds if kind != 'sidecar' and (r := running.get(c['name']))]
    in_spec = {c['name'] for c, _ in kinds}
    others += [r for name, r in running.items() if name not in in_spec]
    # A sidecar serves all that started after it, so its signal is held back until those have exited.
    signalled = others or sidecars[:1]
    if signalled:
        grace_s = _termination_grace_s(view)
        stops = (
            Stop(r, grace_s, f'Stopping container {r.name}', held=r not in signalled, replaces=replaces)
            for r in others + sidecars
        )
        return Decision(tuple(stops))
    if view.sandbox:
        return Decision((CloseSandbox(),))
    return Decision(done=view.grace_s is not None)  # a pod that has only finished keeps its logs until it is deleted


def _termination_grace_s(view: PodView) -> float:
    """The grace period of the deletion, else that of the pod's failure, such as an eviction, else the pod's own."""
    if view.grace_s is not None:
        return view.grace_s
    if view.failure is not None and view.failure.grace_s is not None:
        return view.failure.grace_s
    return float(view.spec.get('terminationGracePeriodSeconds', 30))


def backoff_ends_at(record: ContainerRecord) -> float:
    """The wall time before which a finished container is not started again."""
    if record.ran_s >= BACKOFF_RESET_S:
        return 0.0
    return record.finished_s + record.facts.backoff_s


def is_in_crash_loop_backoff(record: ContainerRecord, now: float) -> bool:
    """Whether the status of a finished container says CrashLoopBackOff. It does so until the next attempt."""
    return backoff_ends_at(record) > record.finished_s and now >= record.finished_s + EXIT_SHOWN_S


def next_backoff(record: ContainerRecord | None, cap_s: float = BACKOFF_CAP_S) -> float:
    """The back-off that follows when the attempt after `record` ends."""
    if record is None:
        return 0.0
    before = 0.0 if record.ran_s >= BACKOFF_RESET_S else record.facts.backoff_s
    return min(2 * before or BACKOFF_BASE_S, cap_s)


def _starts_and_wake_times(view: PodView) -> tuple[list[Action], list[float]]:
    """The containers to start now, and the wall times at which the back-offs of others end or begin to show."""
    starts: list[Action] = []
    wake_times: list[float] = []
    kinds = containers_of(view.spec)
    # Ephemeral containers wait for nothing, since they may be there to debug what blocks the others. None runs twice.
    for c in (c for c, kind in kinds if kind == 'ephemeral'):
        r = view.latest(c['name'])
        has_run = r is not None and (r.running or r.finished_ns)
        if not has_run:
            _start_or_schedule(view, c, 'ephemeral', starts, wake_times)
    is_initialized = not _needs_init(view)
    for position, (c, kind) in enumerate(kinds):
        r = view.latest(c['name'])
        if kind == 'ephemeral' or (kind == 'init' and is_initialized) or _is_done(view, c, kind, r):
            continue
        # Once the pod is past a sidecar, that one restarts on its own, like a main container.
        acts_as = 'main' if kind == 'sidecar' and _has_any_run(view, kinds[position + 1 :]) else kind
        if r is not None and r.running:
            blocks_the_rest = _blocks_later_containers(view, acts_as, r)
        else:
            starts_now = _start_or_schedule(view, c, kind, starts, wake_times)
            # A kubelet runs a postStart hook within the start. A main container that backs off holds up no other.
            has_hook = bool((c.get('lifecycle') or {}).get('postStart'))
            blocks_the_rest = acts_as != 'main' or (starts_now and has_hook)
        if blocks_the_rest:
            break
    return starts, wake_times


def _is_done(view: PodView, container: Obj, kind: ContainerKind, record: ContainerRecord | None) -> bool:
    """Whether a container needs no further attempt.

    An init container must succeed once in each sandbox and round. For any other, the restart policy decides.
    """
    if record is None or not record.finished_ns:
        return False
    if kind == 'init':
        return not record.exit_code and _is_of_this_sandbox_and_round(view, record)
    return not will_restart(view, container, kind, record)


def _blocks_later_containers(view: PodView, kind: ContainerKind, record: ContainerRecord) -> bool:
    """Whether the later containers wait for this running one: for its exit, its startup probe or its postStart hook."""
    is_starting_sidecar = kind == 'sidecar' and not view.probe_results_of(record).started
    return kind == 'init' or is_starting_sidecar or record.id in view.awaiting_post_start


def _needs_init(view: PodView) -> bool:
    """Whether init containers have to run: they do until a main container has started in this sandbox and round."""
    return not _has_any_run(view, [(c, 'main') for c in view.spec['containers']])


def _has_any_run(view: PodView, containers: Iterable[tuple[Obj, ContainerKind]]) -> bool:
    """Whether one of these containers has started in this sandbox and round. Ephemeral ones do not count."""
    records = (view.latest(c['name']) for c, kind in containers if kind != 'ephemeral')
    return any(r is not None and _is_of_this_sandbox_and_round(view, r) for r in records)


def _is_of_this_sandbox_and_round(view: PodView, record: ContainerRecord) -> bool:
    return record.facts.sandbox == view.sandbox and not is_from_earlier_round(view, record)


def _start_or_schedule(
    view: PodView, container: Obj, kind: ContainerKind, starts: list[Action], wake_times: list[float]
) -> bool:
    """Add the container's start to `starts`, or the end of its back-off to `wake_times`. Returns whether it starts."""
    name = container['name']
    r = view.latest(name)
    # A resize resets the back-off, since the container may have failed for lack of resources.
    if r is None or is_from_earlier_round(view, r) or resized_resources(view.spec, container, r):
        due = 0.0
        backoff_s = next_backoff(None)
    else:
        due = backoff_ends_at(r)
        backoff_s = next_backoff(r, view.backoff_cap_s)
    if due > view.now + view.backoff_cap_s + 1:  # the clock was ahead when it ended, or is behind now
        due = 0.0
    if view.is_paced and r is not None and due > r.finished_s:
        # With `--pace`, restart when a kubelet would: its retries begin when it has seen the exit.
        # The id as the seed gives each decision the same time.
        due = first_sync_after(due, r.finished_s + RELIST_S, RESTART.seconds, Random(r.id))  # noqa: S311
    wait = view.waits.get(name)
    if wait is not None:
        due = max(due, wait.retry_at)
    if due > view.now:
        wake_times.append(due)
        if r is not None and view.now < r.finished_s + EXIT_SHOWN_S:
            wake_times.append(r.finished_s + EXIT_SHOWN_S)
        return False
    starts.append(Start(container, kind, r.attempt + 1 if r is not None else 0, backoff_s, view.round))
    return True


def _stops_and_resizes(view: PodView) -> list[Action]:
    """Stop the running containers that have a new image or have failed a probe or a hook, and apply resizes."""
    stops: list[Action] = []
    for c, kind in containers_of(view.spec):
        r = view.latest(c['name'])
        if r is None or not r.running or r.stopping or kind == 'ephemeral':
            continue
        grace_s = float(view.spec.get('terminationGracePeriodSeconds', 30))
        if kind != 'init' and r.facts.image not in {'', c['image']}:
            stops.append(Stop(r, grace_s, NEW_IMAGE_MESSAGES[kind].format(r.name), replaces=True))
        elif view.probe_results_of(r).restart_reason:
            stops.append(_stop_for_probe(view, c, kind, r, grace_s))
        elif r.facts.post_start_error:
            stops.append(Stop(r, grace_s, 'FailedPostStartHook'))
        elif not is_resized(view.spec, c, r):
            continue
        elif resized_resources(view.spec, c, r) & _resources_that_need_restart(c):
            stops.append(Stop(r, grace_s, f'Container {r.name} resize requires restart', replaces=True))
        else:
            stops.append(Resize(r, c))
    return stops


def _stop_for_probe(view: PodView, c: Obj, kind: ContainerKind, record: ContainerRecord, pod_grace_s: float) -> Stop:
    """The stop of a container that has failed its liveness or startup probe."""
    results = view.probe_results_of(record)
    is_last_attempt = restart_policy(view.spec, c) == 'Never'
    others = (r for r in view.running() if r.id != record.id and r.facts.kind == 'main')
    if is_last_attempt and not any(others):  # a kubelet then kills the whole pod, and ignores the probe's grace period
        return Stop(record, pod_grace_s, results.restart_reason)
    probe = c.get('livenessProbe' if results.started else 'startupProbe') or {}
    grace_s = float(probe.get('terminationGracePeriodSeconds') or pod_grace_s)
    # A kubelet decides on the restart before it kills, so neither the exit code nor a rule has a say in it.
    return Stop(record, grace_s, results.restart_reason, replaces=kind == 'main' and not is_last_attempt)


def _resources_that_need_restart(c: Obj) -> set[str]:
    """The names of the resources whose `resizePolicy` is RestartContainer."""
    policies = c.get('resizePolicy') or ()
    return {p['resourceName'] for p in policies if p.get('restartPolicy') == 'RestartContainer'}
