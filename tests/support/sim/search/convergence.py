"""What a cluster must have reached some time after its last fault, judged by the stored objects and the machines."""

from collections.abc import Iterator

from kcore.meta.objects import (
    Obj,
    condition_is,
    controller_of,
    deleting,
    get_path,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    meta,
    name_of,
    spec_of,
    status_of,
    uid_of,
)
from tests.support.sim.search.history import History
from tests.support.sim.search.invariants import CLAIMS, POLICY, VOLUMES


def unfinished(history: History) -> list[str]:
    """The work that is left."""
    return [*_leftovers(history), *_workloads(history), *_containers(history), *_endpoints(history)]


def _leftovers(history: History) -> Iterator[str]:
    for plural, objects in history.objects.items():
        for obj in objects.values():
            owners = [history.present(owner['uid']) for owner in meta(obj).get('ownerReferences', ())]
            if deleting(obj) and not _is_in_use(history, plural, obj):
                yield f'{plural}/{name_of(obj)} is terminating'
            elif owners and not any(owners) and not deleting(obj):
                yield f'{plural}/{name_of(obj)} has outlived its owners'
    for volume in history.objects[VOLUMES].values():
        uid = get_path(volume, 'spec.claimRef.uid')
        if uid and not history.present(uid) and status_of(volume).get('phase') == 'Bound':
            yield f'{name_of(volume)} is bound to no claim'
        elif uid and not history.present(uid) and 'local' in volume['spec'] and get_path(volume, POLICY) == 'Delete':
            yield f'{name_of(volume)} is not deleted'


def _is_in_use(history: History, plural: str, obj: Obj) -> bool:
    """Whether a terminating object rightly stays: it is protected, or it is a pod whose node may still run it."""
    if plural == 'pods':
        node = history.objects['nodes'].get(spec_of(obj).get('nodeName'))
        return bool(node) and not condition_is(node, 'Ready')
    if plural == VOLUMES:
        return bool(history.present(get_path(obj, 'spec.claimRef.uid')))
    return plural in (CLAIMS, 'resourceclaims') and bool(history.objects['pods'])


def _workloads(history: History) -> Iterator[str]:
    pods = history.objects['pods'].values()
    for plural in ('deployments', 'statefulsets', 'daemonsets'):
        for owner in history.objects[plural].values():
            own = [pod for pod in pods if labels_of(pod).get('app') == name_of(owner) and controller_of(pod)]
            wanted = spec_of(owner).get('replicas', len(history.objects['nodes']))
            images = [_image(pod) for pod in own if is_pod_ready(pod)]
            if images != [_image(owner['spec']['template'])] * wanted and not _is_blocked(history):
                yield f'{plural}/{name_of(owner)} is not rolled out'
    for job in history.objects['jobs'].values():
        if not any(c['type'] in ('Complete', 'Failed') for c in status_of(job).get('conditions', ())):
            yield f'jobs/{name_of(job)} has not ended'


def _image(pod: Obj) -> str:
    return pod['spec']['containers'][0]['image']


def _is_blocked(history: History) -> bool:
    """Whether the user has left a state in which a pod may have no place: a taint, a lost node or a lost volume."""
    nodes = history.objects['nodes'].values()
    is_tainted = any(t['key'] == 'maintenance' for node in nodes for t in spec_of(node).get('taints', ()))
    has_lost_node = not nodes or not all(condition_is(node, 'Ready') for node in nodes)
    has_lost_volume = any(status_of(claim).get('phase') == 'Lost' for claim in history.objects[CLAIMS].values())
    return is_tainted or has_lost_node or has_lost_volume


def _containers(history: History) -> Iterator[str]:
    for run in history.runs:
        pod = history.present(uid_of(run.pod))
        if run.is_running() and (not pod or is_pod_finished(pod)):
            yield f'a container of {name_of(run.pod)} has outlived its pod'


def _endpoints(history: History) -> Iterator[str]:
    for service in history.objects['services'].values():
        app = get_path(service, 'spec.selector.app')
        pods = (pod for pod in history.objects['pods'].values() if app and labels_of(pod).get('app') == app)
        slices = (
            s
            for s in history.objects['endpointslices'].values()
            if uid_of(service) == (controller_of(s) or {}).get('uid')
        )
        listed = [e['targetRef']['uid'] for s in slices for e in s.get('endpoints') or () if e['conditions']['ready']]
        if sorted(listed) != sorted(uid_of(pod) for pod in pods if is_pod_ready(pod)):
            yield f'services/{name_of(service)} has the wrong endpoints'
