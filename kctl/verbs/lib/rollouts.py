"""The progress and the revisions of a workload's rollout.

Source: kubectl pkg/polymorphichelpers (rollout_status.go, history.go, rollback.go).
"""

import copy
from typing import Any

from kclient.blocking.errors import CommandError
from kcore.meta import selectors
from kcore.meta.gvk import REPLICASETS, Resource
from kcore.meta.objects import Obj, controller_of, get_condition, spec_of, status_of
from kctl.verbs.lib.describers import pod
from kctl.verbs.lib.describers.page import Page
from kctl.verbs.lib.making import LAST_APPLIED
from kctl.verbs.lib.session import Session

KINDS = {'Deployment': 'deployment', 'StatefulSet': 'statefulset', 'DaemonSet': 'daemon set'}
CONTROLLER_REVISIONS = Resource('apps', 'v1', 'controllerrevisions', 'ControllerRevision')
REVISION = 'deployment.kubernetes.io/revision'
CAUSE = 'kubernetes.io/change-cause'
OWN_NOTES = (
    LAST_APPLIED,
    REVISION,
    f'{REVISION}-history',
    'deployment.kubernetes.io/desired-replicas',
    'deployment.kubernetes.io/max-replicas',
    'deprecated.deployment.rollback.to',
)
"""The annotations of a Deployment that a rollback does not take from the ReplicaSet."""


def progress(obj: Obj, revision: int = 0) -> tuple[str, bool]:
    """kubectl's sentence about a rollout, and whether it is complete. Raises CommandError when it has failed."""
    kind = obj['kind']
    name = obj['metadata']['name']
    watcher = {'Deployment': _deployment, 'StatefulSet': _statefulset, 'DaemonSet': _daemonset}.get(kind)
    if watcher is None:
        raise CommandError(f'no status viewer has been implemented for {kind}')
    if (spec_of(obj).get('updateStrategy') or {}).get('type') == 'OnDelete':
        raise CommandError('rollout status is only available for RollingUpdate strategy type')
    running = _notes(obj).get(REVISION, '0')
    if kind == 'Deployment' and revision and running != str(revision):
        raise CommandError(f'desired revision ({revision}) is different from the running revision ({running})')
    if (obj['metadata'].get('generation') or 0) > (status_of(obj).get('observedGeneration') or 0):
        return f'Waiting for {KINDS[kind]} spec update to be observed...', False
    return watcher(name, spec_of(obj), status_of(obj), obj)


def _deployment(name: str, spec: Obj, status: Obj, obj: Obj) -> tuple[str, bool]:
    progressing = get_condition(obj, 'Progressing') or {}
    if progressing.get('reason') == 'ProgressDeadlineExceeded':
        raise CommandError(f'deployment "{name}" exceeded its progress deadline')
    wanted = spec.get('replicas', 1)
    total = status.get('replicas', 0)
    updated = status.get('updatedReplicas', 0)
    available = status.get('availableReplicas', 0)
    waiting = f'Waiting for deployment "{name}" rollout to finish:'
    if updated < wanted:
        return f'{waiting} {updated} out of {wanted} new replicas have been updated...', False
    if total > updated:
        return f'{waiting} {total - updated} old replicas are pending termination...', False
    if available < updated:
        return f'{waiting} {available} of {updated} updated replicas are available...', False
    return f'deployment "{name}" successfully rolled out', True


def _statefulset(name: str, spec: Obj, status: Obj, _obj: Obj) -> tuple[str, bool]:
    wanted = spec.get('replicas', 1)
    ready = status.get('readyReplicas', 0)
    if ready < wanted:
        return f'Waiting for {wanted - ready} pods to be ready...', False
    updated = status.get('updatedReplicas', 0)
    rolling = (spec.get('updateStrategy') or {}).get('rollingUpdate')
    if rolling is not None:
        asked = wanted - rolling.get('partition', 0)
        if updated < asked:
            waiting = 'Waiting for partitioned roll out to finish:'
            return f'{waiting} {updated} out of {asked} new pods have been updated...', False
        return f'partitioned roll out complete: {updated} new pods have been updated...', True
    if status.get('updateRevision') != status.get('currentRevision'):
        return (
            f'waiting for statefulset rolling update to complete {updated} pods at revision '
            f'{status.get("updateRevision")}...',
            False,
        )
    return (
        f'statefulset rolling update complete {status.get("currentReplicas", 0)} pods at revision '
        f'{status.get("currentRevision")}...',
        True,
    )


def _daemonset(name: str, _spec: Obj, status: Obj, _obj: Obj) -> tuple[str, bool]:
    wanted = status.get('desiredNumberScheduled', 0)
    updated = status.get('updatedNumberScheduled', 0)
    available = status.get('numberAvailable', 0)
    waiting = f'Waiting for daemon set "{name}" rollout to finish:'
    if updated < wanted:
        return f'{waiting} {updated} out of {wanted} new pods have been updated...', False
    if available < wanted:
        return f'{waiting} {available} of {wanted} updated pods are available...', False
    return f'daemon set "{name}" successfully rolled out', True


def revisions(session: Session, owner: Obj) -> dict[int, Obj]:
    """The ReplicaSets or ControllerRevisions of a workload, by number. Raises CommandError for other kinds."""
    if owner['kind'] not in KINDS:
        raise CommandError(f'a {owner["kind"]} has no rollout history')
    resource = REPLICASETS if owner['kind'] == 'Deployment' else CONTROLLER_REVISIONS
    params = {'labelSelector': str(selectors.from_label_selector(owner['spec'].get('selector')))}
    found: dict[int, Obj] = {}
    for each in session.http.get(resource.path(owner['metadata']['namespace']), params).get('items') or ():
        number = str(each.get('revision') or _notes(each).get(REVISION, ''))
        if (controller_of(each) or {}).get('uid') == owner['metadata']['uid'] and number.isdecimal():
            found[int(number)] = each
    return found


def cause(revision: Obj) -> str:
    return str(_notes(revision).get(CAUSE, ''))


def describe_template(revision: Obj, *, with_cause: bool = False) -> str:
    """The description of a revision's pod template."""
    template = _template(revision)
    page = Page()
    if with_cause and cause(revision):
        template['metadata']['annotations'] = {**_notes(template), CAUSE: cause(revision)}
    pod.template(page, template)
    return page.unaligned() + '\n'


def way_back(owner: Obj, revision: Obj) -> tuple[str, Any] | None:
    """The kind of patch and the patch that restore a revision; None if it is the present one."""
    template = _template(revision)
    (template['metadata'].get('labels') or {}).pop('pod-template-hash', None)
    if template == owner['spec']['template']:
        return None
    if owner['kind'] != 'Deployment':
        return 'strategic', revision['data']
    template['metadata'].pop('creationTimestamp', None)
    notes = {k: v for k, v in _notes(owner).items() if k in OWN_NOTES}
    notes |= {k: v for k, v in _notes(revision).items() if k not in OWN_NOTES}
    values = {'/spec/template': template, '/metadata/annotations': notes}
    return 'json', [{'op': 'replace', 'path': path, 'value': value} for path, value in values.items()]


def _template(revision: Obj) -> Obj:
    template: Obj = copy.deepcopy(revision.get('data', revision)['spec']['template'])
    template.pop('$patch', None)
    return template


def _notes(obj: Obj) -> Obj:
    return obj['metadata'].get('annotations') or {}
