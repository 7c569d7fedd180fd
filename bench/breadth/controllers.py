"""Work of the controllers and the scheduler, beside those of Kubernetes. The nodes have no agents."""

from collections.abc import Callable, Iterator
from functools import partial

from bench.breadth.rows import Row, sizes
from bench.breadth.sites import Site, control_planes
from bench.common import Settings
from bench.control_plane.objects import NODES
from bench.schedule.workloads import WORKLOADS
from kcore.meta.objects import Obj

LABELS = {'app': 'one'}
"""The labels that the constraints of WORKLOADS select."""
CONSTRAINTS = ('node affinity', 'pod affinity', 'anti-affinity', 'spread')
WORKLOAD_SPECS: dict[str, Callable[[int], Obj]] = {
    'Deployment': lambda pods: {'replicas': pods},
    'StatefulSet': lambda pods: {'replicas': pods, 'podManagementPolicy': 'Parallel'},
}


def _template(**spec: object) -> Obj:
    return {'metadata': {'labels': LABELS}, 'spec': {'containers': [{'name': 'main', 'image': 'pause'}], **spec}}


def _bound(path: str, spec: Obj, pods: int, site: Site) -> Callable[[], object]:
    """Create a workload, and wait until its pods have nodes. `path` has `{}` for the namespace."""
    namespace = site.namespace()
    bound = f'/api/v1/namespaces/{namespace}/pods?fieldSelector=spec.nodeName!='

    def work() -> None:
        site.post(path.format(namespace), {'metadata': {'name': 'one'}, 'spec': spec})
        site.until(f'{pods} bound pods', lambda: len(site.items(bound)) == pods)

    return work


def _of_apps(kind: str, pods: int, spec: Obj, **pod_spec: object) -> Callable[[Site], Callable[[], object]]:
    spec = spec | {'selector': {'matchLabels': LABELS}, 'template': _template(**pod_spec)}
    return partial(_bound, f'/apis/apps/v1/namespaces/{{}}/{kind.lower()}s', spec, pods)


def _collected(count: int, site: Site) -> Callable[[], object]:
    path = f'/api/v1/namespaces/{site.namespace()}/secrets'
    uid = site.post(path, {'metadata': {'name': 'owner'}})['metadata']['uid']
    owner = {'apiVersion': 'v1', 'kind': 'Secret', 'name': 'owner', 'uid': uid}
    for n in range(count):
        site.post(path, {'metadata': {'name': f'owned-{n}', 'ownerReferences': [owner]}})

    def work() -> None:
        site.send('DELETE', f'{path}/owner')
        site.until('the garbage collector', lambda: not site.items(path))

    return work


def _published(count: int, site: Site) -> Callable[[], object]:
    """Pods become ready behind a Service."""
    namespace = site.namespace()
    path = f'/api/v1/namespaces/{namespace}'
    slices = f'/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices'
    site.post(f'{path}/services', {'metadata': {'name': 'one'}, 'spec': {'selector': LABELS, 'ports': [{'port': 80}]}})
    for n in range(count):
        pod = _template(nodeName=f'node-{n % NODES}')
        site.post(f'{path}/pods', pod | {'metadata': {'name': f'one-{n}', 'labels': LABELS}})

    def work() -> None:
        for n in range(count):
            status = {
                'phase': 'Running',
                'podIP': f'10.1.0.{n + 1}',
                'conditions': [{'type': 'Ready', 'status': 'True'}],
            }
            site.send('PATCH', f'{path}/pods/one-{n}/status', {'status': status}, media='application/merge-patch+json')
        site.until('the endpoints', lambda: sum(len(s.get('endpoints') or ()) for s in site.items(slices)) == count)

    return work


def _claimed(count: int, site: Site) -> Callable[[], object]:
    """Claims are bound to volumes that exist."""
    namespace = site.namespace()
    path = f'/api/v1/namespaces/{namespace}/persistentvolumeclaims'
    common = {'accessModes': ['ReadWriteOnce'], 'storageClassName': namespace}
    for _ in range(count):
        volume = common | {'capacity': {'storage': '1Gi'}, 'hostPath': {'path': '/data'}}
        site.post('/api/v1/persistentvolumes', {'metadata': {'name': site.name()}, 'spec': volume})

    def work() -> None:
        claim = common | {'resources': {'requests': {'storage': '1Gi'}}}
        for n in range(count):
            site.post(path, {'metadata': {'name': f'one-{n}'}, 'spec': claim})
        site.until('bound claims', lambda: all(found['status']['phase'] == 'Bound' for found in site.items(path)))

    return work


def rows(settings: Settings) -> Iterator[Row]:
    with control_planes(settings) as pair:
        yield pair.row(f'DaemonSet on {NODES} nodes', _of_apps('DaemonSet', NODES, {}))
        yield pair.row('10 new namespaces', lambda site: lambda: [site.namespace() for _ in range(10)])
        for count in sizes(settings, 5, NODES):
            for kind, spec in WORKLOAD_SPECS.items():
                yield pair.row(f'{kind} of {count} pods', _of_apps(kind, count, spec(count)))
            job = {'parallelism': count, 'template': _template(restartPolicy='Never')}
            yield pair.row(f'Job of {count} pods', partial(_bound, '/apis/batch/v1/namespaces/{}/jobs', job, count))
            for name in CONSTRAINTS:
                rules = WORKLOADS[name].measured[1](0)['spec']
                yield pair.row(f'{count} pods with {name}', _of_apps('ReplicaSet', count, {'replicas': count}, **rules))
            yield pair.row(f'collect {count} dependents', partial(_collected, count))
            yield pair.row(f'publish {count} endpoints', partial(_published, count))
            yield pair.row(f'bind {count} claims', partial(_claimed, count))
