"""Decides the next actions for a pod, as a pure function of its spec and its observed containers.

Theory: no memory but the records, which live as long as the pod's directory; so an agent that starts afresh decides
as one that never stopped. The pause before a restart doubles with each attempt from 10 s to 300 s (the first restart
is immediate) and starts over after a reboot or a run of ten minutes. Init containers run in turn in each new sandbox;
sidecars are init containers that have only to have *started*. Main containers start in order, each when the postStart
hook of the one before is done; ephemeral ones at once. Source: kuberuntime_manager.go computePodActions,
client-go util/flowcontrol/backoff.go.
"""

from __future__ import annotations

from random import Random

from kcore.contracts.pace import RELIST_S, RESTART, first_sync_after
from kcore.meta.objects import Obj
from kcore.meta.restarts import restart_policy
from knode.pods.model import (
    BACKOFF_CAP_S,
    Action,
    CloseSandbox,
    Decision,
    Kind,
    OpenSandbox,
    Resize,
    Start,
    Stop,
    Verdict,
    View,
    containers_of,
)
from knode.pods.noticing import notice_times
from knode.pods.restarts import RESTARTING, finished, is_outdated, is_restarting, restarts
from knode.pods.sizes import is_resized, resized
from knode.runtime.driver import Record

BACKOFF_BASE_S = 10.0
BACKOFF_RESET_S = 600.0
"""A run that lasts this long resets the container's back-off."""
EXIT_SHOWN_S = 1.0
"""How long the status shows a container's exit before it shows the back-off. A kubelet needs at least this."""
SANDBOX_LOST = Verdict('SandboxLost', 'The pod sandbox was lost, and its init containers must not run again')


def decide(view: View) -> Decision:
    if view.grace_s is not None or view.verdict is not None or finished(view):
        return _end(view)
    if view.is_broken:
        return _end(view, replaces=True)
    if is_restarting(view):
        outdated = (r for r in view.running() if is_outdated(view, r))
        return Decision(
            tuple(Stop(r, 0.0, 'killing', prestop=False, reason=RESTARTING) for r in outdated), view.paused_until
        )
    starts, wakes = _wanted(view)
    if starts and not view.sandbox:
        return Decision((OpenSandbox(),))
    stops = _unwell(view)
    wakes += notice_times(view).values()
    return Decision((*stops, *starts), min(wakes, default=None))


def would_repeat_init(view: View) -> bool:
    """Whether a pod that restarts nothing has lost the sandbox in which one of its init containers has run.

    Its other containers may depend on what that one has done to the sandbox, and it must not run twice.
    """
    inits = (view.latest(c['name']) for c in view.spec.get('initContainers') or () if _runs_once(view.spec, c))
    if not any(r is not None and r.facts.sandbox != view.sandbox and not is_outdated(view, r) for r in inits):
        return False
    return all(_runs_once(view.spec, c) for c in view.spec['containers']) and _needs_init(view) and not finished(view)


def _runs_once(spec: Obj, container: Obj) -> bool:
    return restart_policy(spec, container) == 'Never' and not container.get('restartPolicyRules')


def _end(view: View, *, replaces: bool = False) -> Decision:
    """Plan a pod's end. Sidecars stop last, in reverse order, then the sandbox is closed. All hooks run at once.

    replaces: only the sandbox ends, and the containers start again in the next one.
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
        grace_s = _ending_grace_s(view)
        stops = (
            Stop(r, grace_s, f'Stopping container {r.name}', held=r not in signalled, replaces=replaces)
            for r in others + sidecars
        )
        return Decision(tuple(stops))
    if view.sandbox:
        return Decision((CloseSandbox(),))
    return Decision(done=view.grace_s is not None)  # a pod that has only finished keeps its logs until it is deleted


def _ending_grace_s(view: View) -> float:
    """The grace period of the deletion, else that of the node's verdict, else the pod's own."""
    if view.grace_s is not None:
        return view.grace_s
    if view.verdict is not None and view.verdict.grace_s is not None:
        return view.verdict.grace_s
    return float(view.spec.get('terminationGracePeriodSeconds', 30))


def resume_at(record: Record) -> float:
    """Wall seconds before which a finished container is not started again."""
    if record.ran_s >= BACKOFF_RESET_S:
        return 0.0
    return record.finished_s + record.facts.backoff_s


def backs_off(record: Record, now: float) -> bool:
    """Whether the status of a finished container says CrashLoopBackOff. It does so until the next attempt."""
    return resume_at(record) > record.finished_s and now >= record.finished_s + EXIT_SHOWN_S


def next_backoff(record: Record | None, cap_s: float = BACKOFF_CAP_S) -> float:
    """The back-off that follows when the attempt after `record` ends."""
    if record is None:
        return 0.0
    before = 0.0 if record.ran_s >= BACKOFF_RESET_S else record.facts.backoff_s
    return min(2 * before or BACKOFF_BASE_S, cap_s)


def _wanted(view: View) -> tuple[list[Action], list[float]]:
    """Containers to start now, and the times at which others come due."""
    starts: list[Action] = []
    wakes: list[float] = []
    kinds = containers_of(view.spec)
    # Ephemeral containers wait for nothing, since they may be there to debug what blocks the others. None runs twice.
    for c in (c for c, kind in kinds if kind == 'ephemeral'):
        r = view.latest(c['name'])
        has_run = r is not None and (r.running or r.finished_ns)
        if not has_run:
            _consider(view, c, 'ephemeral', starts, wakes)
    is_initialized = not _needs_init(view)
    for c, kind in kinds:
        r = view.latest(c['name'])
        if kind == 'ephemeral' or (kind == 'init' and is_initialized) or _is_over(view, c, kind, r):
            continue
        if r is not None and r.running:
            blocks_the_rest = _is_awaited(view, kind, r)
        else:
            starts_now = _consider(view, c, kind, starts, wakes)
            # A kubelet runs a postStart hook within the start. A main container that backs off holds up no other.
            has_hook = bool((c.get('lifecycle') or {}).get('postStart'))
            blocks_the_rest = kind != 'main' or (starts_now and has_hook)
        if blocks_the_rest:
            break
    return starts, wakes


def _is_over(view: View, container: Obj, kind: Kind, record: Record | None) -> bool:
    """Whether a container needs no further attempt.

    An init container must succeed once in each sandbox and round. For any other, the restart policy decides.
    """
    if record is None or not record.finished_ns:
        return False
    if kind == 'init':
        return not record.exit_code and _is_current(view, record)
    return not restarts(view, container, kind, record)


def _is_awaited(view: View, kind: Kind, record: Record) -> bool:
    """Whether the later containers wait for this running one: for its exit, its startup probe or its postStart hook."""
    is_starting_sidecar = kind == 'sidecar' and not view.check(record).started
    return kind == 'init' or is_starting_sidecar or record.id in view.hooked


def _needs_init(view: View) -> bool:
    """Whether init containers have to run: they do until a main container has started in this sandbox and round."""
    mains = [view.latest(c['name']) for c in view.spec['containers']]
    return not any(r is not None and _is_current(view, r) for r in mains)


def _is_current(view: View, record: Record) -> bool:
    return record.facts.sandbox == view.sandbox and not is_outdated(view, record)


def _consider(view: View, container: Obj, kind: Kind, starts: list[Action], wakes: list[float]) -> bool:
    """Add the container's start, or else the time at which its back-off ends. Returns whether it starts now."""
    name = container['name']
    r = view.latest(name)
    if r is None or is_outdated(view, r) or resized(view.spec, container, r):  # it may have failed for its size
        due = 0.0
        backoff_s = next_backoff(None)
    else:
        due = resume_at(r)
        backoff_s = next_backoff(r, view.backoff_cap_s)
    if due > view.now + view.backoff_cap_s + 1:  # the clock was ahead when it ended, or is behind now
        due = 0.0
    if view.is_paced and r is not None and due > r.finished_s:
        # A kubelet's retries begin when it has seen the exit. The id as the seed gives each decision the same time.
        due = first_sync_after(due, r.finished_s + RELIST_S, RESTART.seconds, Random(r.id))  # noqa: S311
    wait = view.waits.get(name)
    if wait is not None:
        due = max(due, wait.retry_at)
    if due > view.now:
        wakes.append(due)
        if r is not None and view.now < r.finished_s + EXIT_SHOWN_S:
            wakes.append(r.finished_s + EXIT_SHOWN_S)
        return False
    starts.append(Start(container, kind, r.attempt + 1 if r is not None else 0, backoff_s, view.round))
    return True


def _unwell(view: View) -> list[Action]:
    """Running containers that have failed a probe or a hook, or whose image or resources have been changed."""
    stops: list[Action] = []
    for c, kind in containers_of(view.spec):
        r = view.latest(c['name'])
        if r is None or not r.running or r.stopping or kind == 'ephemeral':
            continue
        grace = float(view.spec.get('terminationGracePeriodSeconds', 30))
        if view.check(r).failed:
            stops.append(_stop_for_probe(view, c, kind, r, grace))
        elif r.facts.post_start_error:
            stops.append(Stop(r, grace, 'FailedPostStartHook'))
        elif r.facts.image not in {'', c['image']}:
            text = f'Container {r.name} definition changed, will be restarted'
            stops.append(Stop(r, grace, text, replaces=True))
        elif not is_resized(view.spec, c, r):
            continue
        elif resized(view.spec, c, r) & _needs_restart(c):
            stops.append(Stop(r, grace, f'Container {r.name} resize requires restart', replaces=True))
        else:
            stops.append(Resize(r, c))
    return stops


def _stop_for_probe(view: View, c: Obj, kind: Kind, record: Record, pod_grace_s: float) -> Stop:
    """The stop of a container that has failed its liveness or startup probe."""
    checks = view.check(record)
    is_last_attempt = restart_policy(view.spec, c) == 'Never'
    others = (r for r in view.running() if r.id != record.id and r.facts.kind == 'main')
    if is_last_attempt and not any(others):  # a kubelet then kills the whole pod, and ignores the probe's grace period
        return Stop(record, pod_grace_s, checks.failed)
    probe = c.get('livenessProbe' if checks.started else 'startupProbe') or {}
    grace_s = float(probe.get('terminationGracePeriodSeconds') or pod_grace_s)
    # A kubelet decides on the restart before it kills, so OnFailure restarts even after a clean exit.
    replaces = kind == 'main' and not is_last_attempt and not c.get('restartPolicyRules')
    return Stop(record, grace_s, checks.failed, replaces=replaces)


def _needs_restart(c: Obj) -> set[str]:
    policies = c.get('resizePolicy') or ()
    return {p['resourceName'] for p in policies if p.get('restartPolicy') == 'RestartContainer'}
