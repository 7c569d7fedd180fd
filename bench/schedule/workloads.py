"""The nodes and pods of each workload.

Source of the first nine: test/integration/scheduler_perf of Kubernetes v1.36.2. The numbers of pods are those of its
cases with 5,000 nodes, per node. bench/README.md lists upstream's names.
"""

import random
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from kcontrol.scheduler.nodeinfo import HOSTNAME_LABEL, ZONE
from kcontrol.scheduler.terms import PREFERRED, REQUIRED
from kcore.meta.objects import Obj

Make = Callable[[int], Obj]
REPLICA_SETS = 200


def node(i: int, zones: int = 1, cpu: int = 4_000, memory: int = 32_768) -> Obj:
    """Build a Node. `cpu` is in millicores and `memory` in MiB, as for pods."""
    meta = {'name': f'node-{i}', 'labels': {HOSTNAME_LABEL: f'node-{i}', ZONE: f'zone-{i % zones}'}}
    status = {'capacity': {'cpu': f'{cpu}m', 'memory': f'{memory}Mi', 'pods': '110'}}
    return {'apiVersion': 'v1', 'kind': 'Node', 'metadata': meta, 'spec': {}, 'status': status}


def pod(i: int, cpu: int = 100, memory: int = 500, app: str = '', **spec: Any) -> Obj:
    amounts = {'cpu': f'{cpu}m', 'memory': f'{memory}Mi'}
    container = {'name': 'c', 'image': 'pause:3', 'ports': [{'containerPort': 80}]}
    spec['containers'] = [container | {'resources': {'requests': amounts, 'limits': amounts}}]
    meta = {'name': f'pod-{i}', 'namespace': 'default', 'uid': str(i), 'labels': {'app': app} if app else {}}
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': meta, 'spec': spec}


def replica_set(i: int) -> Obj:
    selector = {'matchLabels': {'app': f'app-{i}'}}
    return {'metadata': {'namespace': 'default', 'name': f'app-{i}'}, 'spec': {'selector': selector}}


def _replica(i: int, **more: Any) -> Obj:
    app = f'app-{i % REPLICA_SETS}'
    obj = pod(i, app=app, **more)
    obj['metadata']['ownerReferences'] = [{'kind': 'ReplicaSet', 'name': app, 'controller': True}]
    return obj


def _term(app: str, key: str) -> Obj:
    return {'topologyKey': key, 'labelSelector': {'matchLabels': {'app': app}}}


def _in_two_zones() -> Obj:
    term = {'matchExpressions': [{'key': ZONE, 'operator': 'In', 'values': ['zone-0', 'zone-1']}]}
    return {'affinity': {'nodeAffinity': {REQUIRED: {'nodeSelectorTerms': [term]}}}}


def _together(app: str) -> Obj:
    return {'affinity': {'podAffinity': {REQUIRED: [_term(app, ZONE)]}}}


def _apart(app: str) -> Obj:
    return {'affinity': {'podAntiAffinity': {REQUIRED: [_term(app, HOSTNAME_LABEL)]}}}


def _spread(app: str) -> Obj:
    return {'topologySpreadConstraints': [_term(app, ZONE) | {'maxSkew': 5, 'whenUnsatisfiable': 'DoNotSchedule'}]}


def _varied_node(i: int) -> Obj:
    size = (1, 2, 4, 8)[i % 4]
    return node(i, 3, 4_000 * size, 16_384 * size - i)


def _varied_pod(i: int) -> Obj:
    """A pod with its own requests. The scheduling rules differ between the ReplicaSets, which take turns."""
    rng = random.Random(i)
    app = f'app-{i % REPLICA_SETS}'
    shy = {
        'affinity': {'podAntiAffinity': {PREFERRED: [{'weight': 50, 'podAffinityTerm': _term(app, HOSTNAME_LABEL)}]}}
    }
    rules = [{}, {}, {}, _in_two_zones(), _together(app), _apart(app), _spread(app), shy][i % 8]
    return _replica(i, cpu=rng.randint(10, 1_000), memory=rng.randint(16, 2_048), **rules)


class Workload(NamedTuple):
    measured: tuple[float, Make]
    """The number of measured pods per node, and the function that builds one."""
    initial: tuple[float, Make] = (0, pod)
    nodes: Make = node
    intruder: Make | None = None
    """A pod that arrives every `interval_s` and is not counted."""
    interval_s: float = 0.2
    churn: bool = False
    """Whether a node and a Service arrive with the intruder, and all three are deleted one interval later."""


def _alike(rules: Obj, initial: float, measured: float) -> Workload:
    make = partial(pod, app='one', **rules)
    return Workload((measured, make), (initial, make))


_LOW = partial(pod, cpu=900)
_HIGH = partial(pod, cpu=3_000, priority=10)
_HUGE = partial(pod, cpu=9_000, priority=10)
WORKLOADS = {
    'basic': Workload((2, pod), (0.2, pod)),
    'node affinity': _alike(_in_two_zones(), 1, 2),
    'pod affinity': _alike(_together('one'), 1, 1),
    'anti-affinity': _alike(_apart('one'), 0.2, 0.4),
    'spread': Workload((1, partial(pod, app='one', **_spread('one'))), (1, pod), partial(node, zones=3)),
    'preemption': Workload((1, pod), (4, _LOW), intruder=_HIGH),
    'unschedulable': Workload((2, pod), (0.02, pod), intruder=_HUGE),
    'mixed churn': Workload((2, pod), intruder=_HUGE, interval_s=1.0, churn=True),
    'every pod preempts': Workload((1, _HIGH), (4, _LOW)),
    'replica sets': Workload((2, _replica), (1, _replica), partial(node, zones=3)),
    'all different': Workload((2, _varied_pod), (1, pod), _varied_node),
}
