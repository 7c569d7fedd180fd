"""The history of a StatefulSet's or DaemonSet's template as ControllerRevisions. Pure; `history.sync` writes.

A revision's data is a strategic merge patch that puts its template back, which is what `kubectl rollout undo` sends.
A template that comes back takes up its old revision with a new number.
Source: pkg/controller/history/controller_history.go. Differs: the hash is SHA-256, as for ReplicaSets.
"""

from collections.abc import Collection, Iterable, Sequence

import orjson

from kcontrol.controllers.deployment.history import template_hash
from kcontrol.kinds import CONTROLLERREVISIONS, DAEMONSETS, STATEFULSETS
from kcore.meta.gvk import Resource
from kcore.meta.objects import (
    Obj,
    annotations_of,
    get_path,
    labels_of,
    name_of,
    namespace_of,
    owner_ref,
    spec_of,
    status_of,
)

HASH_LABEL = 'controller-revision-hash'
"""The label that holds a revision's hash, on pods and on a DaemonSet's revisions."""
STATEFUL_HASH_LABEL = 'controller.kubernetes.io/hash'
DEFAULT_LIMIT = 10


def data_of(owner: Obj) -> Obj:
    """The `data` of a ControllerRevision for the owner's current template. kubectl compares its bytes with Go's."""
    data = {'spec': {'template': {**owner['spec']['template'], '$patch': 'replace'}}}
    in_order: Obj = orjson.loads(orjson.dumps(data, option=orjson.OPT_SORT_KEYS))
    return in_order


def _dated(template: Obj) -> Obj:
    return {**template, 'metadata': {**(template.get('metadata') or {}), 'creationTimestamp': None}}


def revision_has_data(revision: Obj, data: Obj) -> bool:
    """Whether the revision holds `data`. Only Kubernetes 1.33 writes a template's empty `creationTimestamp`."""
    template = get_path(revision, 'data.spec.template')
    return isinstance(template, dict) and _dated(template) == _dated(data['spec']['template'])


def with_template_of(owner: Obj, revision: Obj) -> Obj:
    """`owner` with the template that `revision` holds."""
    template = {k: v for k, v in revision['data']['spec']['template'].items() if k != '$patch'}
    return {**owner, 'spec': {**owner['spec'], 'template': template}}


def hash_of(revision: Obj) -> str:
    """The hash by which pods name the revision; old revisions only have it in their name."""
    return labels_of(revision).get(HASH_LABEL) or name_of(revision).rpartition('-')[2]


def by_number(revisions: Iterable[Obj]) -> list[Obj]:
    """Sort revisions by number, oldest first. Adopted ones can repeat a number."""
    return sorted(
        revisions, key=lambda r: (int(r.get('revision') or 0), r['metadata'].get('creationTimestamp') or '', name_of(r))
    )


def next_number(revisions: Sequence[Obj]) -> int:
    return max((int(r.get('revision') or 0) for r in revisions), default=0) + 1


def equal_to(owner: Obj, revisions: Iterable[Obj]) -> Obj | None:
    """The newest revision that holds `owner`'s template."""
    wanted = data_of(owner)
    return next((r for r in reversed(by_number(revisions)) if revision_has_data(r, wanted)), None)


def new_revision(owner: Obj, resource: Resource, number: int) -> Obj:
    """The ControllerRevision for the owner's current template.

    Its name follows from the template, so that creating it twice is harmless.
    """
    collisions = int(status_of(owner).get('collisionCount') or 0)
    template = owner['spec']['template']
    mark = template_hash(template, collisions)
    labels = (template.get('metadata') or {}).get('labels') or {}
    annotations = annotations_of(owner)
    meta = {
        'name': f'{name_of(owner)[:223]}-{mark}',
        'namespace': namespace_of(owner),
        'labels': {**labels, STATEFUL_HASH_LABEL if resource == STATEFULSETS else HASH_LABEL: mark},
        'ownerReferences': [owner_ref(owner, resource)],
    }
    return {
        'apiVersion': CONTROLLERREVISIONS.api_version,
        'kind': CONTROLLERREVISIONS.kind,
        'metadata': meta | ({'annotations': annotations} if annotations else {}),
        'data': data_of(owner),
        'revision': number,
    }


def obsolete(owner: Obj, revisions: Collection[Obj], live: Collection[str]) -> list[Obj]:
    """The revisions beyond `revisionHistoryLimit` that no pod uses, oldest first. `live` names those in use.

    A StatefulSet's limit counts only unused revisions. A DaemonSet's counts all but the newest.
    """
    limit = int(spec_of(owner).get('revisionHistoryLimit', DEFAULT_LIMIT))
    unused = [r for r in by_number(revisions) if name_of(r) not in live]
    counted = len(revisions) - 1 if owner.get('kind') == DAEMONSETS.kind else len(unused)
    return unused[: max(0, counted - limit)] if limit >= 0 else []
