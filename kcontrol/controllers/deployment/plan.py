"""What one pass over a Deployment writes: new set, sizes, annotations, history, status. Pure.

One pass makes one kind of step; each write's event brings the next pass. All writes of ReplicaSets are conditional
on the version seen, so a stale cache leads to a conflict and a retry, never to a wrong size.
Source: pkg/controller/deployment/deployment_controller.go (syncDeployment), rolling.go, recreate.go, sync.go.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from kcontrol.claim import selector_of
from kcontrol.controllers.deployment import history, rollout
from kcontrol.controllers.deployment.status import (
    PROGRESSING,
    Text,
    complete,
    counts,
    deadline_s,
    plan_status,
    terminating,
)
from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.gvk import DEPLOYMENTS
from kcore.meta.names import DNS_SUBDOMAIN_MAX
from kcore.meta.objects import Obj, annotations_of, deleting, get_condition, name_of, owner_ref, status_of


@dataclass(frozen=True, slots=True)
class Scale:
    """The step that scales a ReplicaSet to `replicas`, and merges these annotations into it."""

    rs: Obj
    replicas: int
    annotations: dict[str, str]

    @property
    def moves(self) -> bool:
        return rollout.size(self.rs) != self.replicas


@dataclass(frozen=True, slots=True)
class DeploymentPlan:
    """The writes of one pass over a Deployment, in the order in which they are made."""

    revision: str | None = None
    """The revision annotation to write on the Deployment."""
    update_new: Obj | None = None
    """A merge patch for the annotations and minReadySeconds of the newest ReplicaSet."""
    create: Obj | None = None
    scale: tuple[Scale, ...] = ()
    delete: tuple[Obj, ...] = ()
    note: Text | None = None
    """The Progressing condition that this pass sets, if any."""


@dataclass(frozen=True, slots=True)
class DeploymentView:
    """The Deployment and its ReplicaSets, as one pass sees them."""

    deployment: Obj
    sets: tuple[Obj, ...]
    """All ReplicaSets that the Deployment controls."""
    old_pods_left: bool = False
    """Whether a pod of an old ReplicaSet has not finished. A Recreate rollout waits for that."""
    gates: Gates = DEFAULT

    @property
    def new(self) -> Obj | None:
        """The set with the present template; the oldest, should there be several."""
        return next((rs for rs in history.by_age(self.sets) if history.is_current(rs, self.deployment)), None)

    @property
    def old(self) -> list[Obj]:
        new = self.new
        return [rs for rs in self.sets if rs is not new]


def plan(view: DeploymentView) -> DeploymentPlan:
    """Plan one pass over a Deployment. One that is being deleted, or that selects everything, gets an empty plan."""
    d = view.deployment
    if deleting(d) or selector_of(d).empty:
        return DeploymentPlan()
    note = _pause_note(d)
    if d['spec'].get('paused') or _resized(view):
        step = _with_revision(
            view, DeploymentPlan(note=note, scale=_scales(view, rollout.proportional(d, view.new, view.old)))
        )
        if d['spec'].get('paused'):
            step = replace(step, delete=cleanup(d, view.old))
        return step
    if view.new is None and (rollout.strategy(d) == 'RollingUpdate' or _recreate_clear(view)):
        return _with_new_set(view)
    step = _with_revision(view, DeploymentPlan(note=note))
    if rollout.strategy(d) == 'RollingUpdate':
        sizes = rollout.rolling_step(d, view.new, view.old) if view.new is not None else {}
    else:
        sizes = rollout.recreate_step(d, view.new, view.old, view.old_pods_left)
    step = replace(step, scale=_scales(view, sizes))
    figures = counts(d, view.new, view.sets)
    return replace(step, delete=cleanup(d, view.old)) if view.new is not None and complete(d, figures) else step


def _recreate_clear(view: DeploymentView) -> bool:
    return not view.old_pods_left and not any(rollout.size(rs) for rs in view.old)


def _resized(view: DeploymentView) -> bool:
    """Whether an active ReplicaSet was last scaled for another size of the Deployment."""
    if rollout.strategy(view.deployment) != 'RollingUpdate' and sum(rollout.size(rs) > 0 for rs in view.sets) > 1:
        return False  # Recreate spreads no size over several sets, so upstream hangs here
    goal = str(rollout.wanted(view.deployment))
    marks = [annotations_of(rs).get(history.DESIRED) for rs in view.sets if rollout.size(rs)]
    return any(mark is not None and mark != goal for mark in marks)


def _scales(view: DeploymentView, sizes: rollout.Sizes) -> tuple[Scale, ...]:
    """The scale steps for the ReplicaSets whose size or size annotations differ from the wanted ones."""
    d = view.deployment
    surge, _ = rollout.bounds(d)
    marks = history.scale_annotations(rollout.wanted(d), surge)
    by_name = {name_of(rs): rs for rs in view.sets}
    scales = [Scale(by_name[name], replicas, marks) for name, replicas in sizes.items()]
    return tuple(s for s in scales if s.moves or not marks.items() <= annotations_of(s.rs).items())


def _with_revision(view: DeploymentView, step: DeploymentPlan) -> DeploymentPlan:
    """Keep the newest set's annotations and revision right (a roll back gives an old set a new revision)."""
    new = view.new
    d = view.deployment
    if new is None:
        return step
    wanted = history.new_set_annotations(d, new, history.next_revision(view.old))
    change: Obj = {}
    if wanted != annotations_of(new):
        change['metadata'] = {'annotations': {k: v for k, v in wanted.items() if annotations_of(new).get(k) != v}}
    ready = int(d['spec'].get('minReadySeconds') or 0)
    if int(new['spec'].get('minReadySeconds') or 0) != ready:
        change['spec'] = {'minReadySeconds': ready}
    number = wanted[history.REVISION]
    note = step.note
    if note is None and deadline_s(d) is not None and get_condition(d, PROGRESSING) is None:
        note = ('True', 'FoundNewReplicaSet', f'Found new replica set "{name_of(new)}"')
    return replace(
        step,
        update_new=change or None,
        revision=number if annotations_of(d).get(history.REVISION) != number else None,
        note=note,
    )


def _with_new_set(view: DeploymentView) -> DeploymentPlan:
    d = view.deployment
    rs = new_set(d, view.old, view.gates)
    number = str(history.next_revision(view.old))
    return DeploymentPlan(
        create=rs,
        revision=number if annotations_of(d).get(history.REVISION) != number else None,
        note=('True', 'NewReplicaSetCreated', f'Created new replica set "{name_of(rs)}"'),
    )


def new_set(d: Obj, old: Sequence[Obj], gates: Gates) -> Obj:
    """The ReplicaSet for the present template, at its first size."""
    template = d['spec']['template']
    digest = history.template_hash(template, int(status_of(d).get('collisionCount') or 0))
    meta = template.get('metadata') or {}
    labels = {**(meta.get('labels') or {}), history.HASH_LABEL: digest}
    selector = d['spec']['selector']
    surge, _ = rollout.bounds(d)
    annotations = history.new_set_annotations(d, None, history.next_revision(old))
    annotations |= history.scale_annotations(rollout.wanted(d), surge)
    spec = {
        'replicas': rollout.new_set_size(d, None, old),
        'selector': {**selector, 'matchLabels': {**(selector.get('matchLabels') or {}), history.HASH_LABEL: digest}},
        'template': {**template, 'metadata': {**meta, 'labels': labels}},
    }
    if d['spec'].get('minReadySeconds'):
        spec['minReadySeconds'] = d['spec']['minReadySeconds']
    cut = gates.is_enabled(ungated.REPLICASET_NAMES_CUT)
    stem = name_of(d)[: DNS_SUBDOMAIN_MAX - len(digest) - 1] if cut else name_of(d)
    return {
        'apiVersion': 'apps/v1',
        'kind': 'ReplicaSet',
        'metadata': {
            'name': f'{stem}-{digest}',
            'namespace': d['metadata']['namespace'],
            'labels': labels,
            'annotations': annotations,
            'ownerReferences': [owner_ref(d, DEPLOYMENTS)],
        },
        'spec': spec,
    }


def _pause_note(d: Obj) -> Text | None:
    """The Progressing condition for a pause or a resume, which reset the progress deadline."""
    if deadline_s(d) is None:
        return None
    held = get_condition(d, PROGRESSING)
    if held is not None and held.get('reason') == 'ProgressDeadlineExceeded':
        return None
    was_paused = held is not None and held.get('reason') == 'DeploymentPaused'
    if d['spec'].get('paused') and not was_paused:
        return ('Unknown', 'DeploymentPaused', 'Deployment is paused')
    if not d['spec'].get('paused') and was_paused:
        return ('Unknown', 'DeploymentResumed', 'Deployment is resumed')
    return None


def cleanup(d: Obj, old: Sequence[Obj]) -> tuple[Obj, ...]:
    """The old ReplicaSets to delete: empty, up-to-date ones beyond revisionHistoryLimit, lowest revisions first."""
    limit = d['spec'].get('revisionHistoryLimit')
    if limit is None:
        return ()
    kept = [rs for rs in old if not deleting(rs)]
    excess = len(kept) - int(limit)
    if excess <= 0:
        return ()
    doomed = sorted(kept, key=lambda rs: (history.revision(rs), rs['metadata'].get('creationTimestamp') or ''))[:excess]
    return tuple(rs for rs in doomed if _forgettable(rs))


def _forgettable(rs: Obj) -> bool:
    seen = int(status_of(rs).get('observedGeneration') or 0)
    return not rollout.size(rs) and not rollout.observed(rs, 'replicas') and rs['metadata'].get('generation', 0) <= seen


def next_status(view: DeploymentView, now: datetime, note: Text | None) -> Obj:
    """The Deployment's status after a pass, computed from the objects as they were before it."""
    status = plan_status(view.deployment, view.new, view.sets, now, note=note)
    status.pop('terminatingReplicas', None)
    if view.gates.is_enabled('DeploymentReplicaSetTerminatingReplicas'):
        count = terminating(view.sets)
        if count is not None:
            status['terminatingReplicas'] = count
    return status
