"""Describes the objects of a case, one line for each, in a form that two control planes can agree on.

Controllers choose at random among equal pods and nodes. So a line has no generated name and no name of a node.
"""

import json
from collections.abc import Iterator

from kcontrol.controllers.daemonset.placement import node_of
from kcore.meta.objects import Obj, annotations_of, deleting, get_path, is_pod_ready, labels_of, name_of, status_of
from tests.twin.scenarios.kubelet import ZONE
from tests.twin.scenarios.play import Play

KINDS = (
    *('Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet', 'ControllerRevision', 'Job', 'CronJob', 'Pod', 'Node'),
    *('HorizontalPodAutoscaler', 'PodDisruptionBudget', 'ResourceQuota', 'PersistentVolume', 'PersistentVolumeClaim'),
)
_FIELDS = (
    *('revision', 'spec.replicas', 'spec.volumeName', 'spec.claimRef.name', 'metadata.finalizers'),
    *('status.phase', 'status.used', 'status.completedIndexes', 'status.failedIndexes'),
)
_ANNOTATIONS = ('deployment.kubernetes.io/revision', 'batch.kubernetes.io/job-completion-index')


def line(play: Play, obj: Obj) -> str:
    if obj['kind'] == 'Node':
        pods = sorted(line(play, pod) for pod in play.all('Pod') if node_of(pod) == name_of(obj))
        effects = [taint['effect'] for taint in get_path(obj, 'spec.taints') or ()]
        return f'Node {pods} taints={effects} selected={ZONE in labels_of(obj)}'
    words = [f'{name}={json.dumps(value, sort_keys=True)}' for name, value in _facts(obj) if value]
    return ' '.join([obj['kind'], _name(obj), *words]).replace('"', '').replace(play.namespace, 'NS')


def _name(obj: Obj) -> str:
    is_generated = name_of(obj).startswith('x-') and len(name_of(obj)) > len('x-99')
    return '*' if is_generated else name_of(obj)


def _facts(obj: Obj) -> Iterator[tuple[str, object]]:
    """What is compared of an object: its counts, phase, conditions, owners, image and revision."""
    status = status_of(obj)
    for spec in ('spec', 'spec.template.spec', 'data.spec.template.spec'):
        yield from (('image', container['image']) for container in get_path(obj, f'{spec}.containers') or ())
    yield from ((path, get_path(obj, path)) for path in _FIELDS)
    yield from ((key.partition('/')[2], annotations_of(obj).get(key)) for key in _ANNOTATIONS)
    yield 'owners', sorted(owner['kind'] for owner in obj['metadata'].get('ownerReferences') or ())
    if obj['kind'] == 'Pod':
        yield 'ready', is_pod_ready(obj)
        yield 'relabelled', 'app' not in labels_of(obj)
    else:
        for name, value in sorted(status.items()):
            if name == 'observedGeneration':
                yield 'observed', value == obj['metadata'].get('generation')
            elif name == 'conditions':
                yield name, sorted(f'{one["type"]}:{one["status"]}:{one.get("reason", "")}' for one in value or ())
            elif isinstance(value, int | list):
                yield name, value if isinstance(value, int) else len(value)
    yield 'deleting', deleting(obj)
