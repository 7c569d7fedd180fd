"""Resources of pods and containers: requests, limits, QoS class, oom_score_adj. Pure.

Source: component-helpers/resource/helpers.go, pkg/apis/core/v1/helper/qos, pkg/kubelet/qos/policy.go.
"""

from collections.abc import Mapping
from dataclasses import replace

from kcore.meta import quantity
from kcore.meta.objects import Obj
from kcore.meta.podresources import in_integers, pod_total
from knode.runtime.driver import Limits

COMPUTE = ('cpu', 'memory')
GUARANTEED_SCORE = -997
BEST_EFFORT_SCORE = 1000
NODE_CRITICAL = 'system-node-critical'
SYSTEM_CRITICAL_PRIORITY = 2_000_000_000
NO_CORE_DUMPS = {'RLIMIT_CORE': (0, 0)}
IMAGE_RLIMITS = NO_CORE_DUMPS | {'RLIMIT_NOFILE': (1 << 20, 1 << 30)}
"""The rlimits of images, which expect more than a login shell's 1024 open files. The shim caps them at its own."""
DATA_FACTOR = 2
DATA_SPARE_BYTES = 1 << 30
"""The bytes that `RLIMIT_DATA` allows beyond `DATA_FACTOR` times the container's memory limit."""


def requests(pod: Obj) -> dict[str, int]:
    """A pod's requests: cpu in thousandths, all else in units. A missing request defaults to the limit."""
    spec = pod['spec']
    return pod_total({**spec, 'resources': {'requests': _declared(spec)}}, 'requests', in_integers, _asked)


def _asked(c: Obj) -> dict[str, int]:
    return in_integers(_declared(c))


def _declared(c: Obj) -> dict[str, str]:
    resources = c.get('resources') or {}
    return {**(resources.get('limits') or {}), **(resources.get('requests') or {})}


def amount(name: str, value: str) -> int:
    return in_integers({name: value})[name]


def limit(c: Obj, name: str) -> int:
    """The limit of one resource in a container or a pod spec; 0 if there is none."""
    value = ((c.get('resources') or {}).get('limits') or {}).get(name)
    return amount(name, value) if value is not None else 0


def _total_limit(spec: Obj, name: str) -> int:
    """A pod's limit of one resource; 0 unless the pod or each of its containers has one."""
    if not limit(spec, name) and not all(
        limit(c, name) for c in (*spec['containers'], *(spec.get('initContainers') or ()))
    ):
        return 0
    return pod_total(spec, 'limits', in_integers, lambda c: {name: limit(c, name)})[name]


def memory_limit(spec: Obj) -> int:
    return _total_limit(spec, 'memory')


def qos_class(spec: Obj) -> str:
    """The pod's QoS class.

    Guaranteed: every container limits cpu and memory and requests no less. BestEffort: no container requests anything.

    Resources of the pod as a whole stand instead of its containers'. Zeros do not count.
    """
    containers = [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]
    parts = [spec] if spec.get('resources') else containers
    asked = False
    guaranteed = True
    for c in parts:
        resources = c.get('resources') or {}
        limits, wants = (_positive(resources.get(k)) for k in ('limits', 'requests'))
        asked = asked or bool(limits or wants)
        guaranteed = guaranteed and all(r in limits and wants.get(r, limits[r]) == limits[r] for r in COMPUTE)
    if not asked:
        return 'BestEffort'
    return 'Guaranteed' if guaranteed else 'Burstable'


def _positive(given: Mapping[str, str] | None) -> dict[str, int]:
    found = {r: amount(r, (given or {})[r]) for r in COMPUTE if r in (given or {})}
    return {r: v for r, v in found.items() if v > 0}


def oom_score(pod: Obj, c: Obj, capacity: Mapping[str, str], qos: str) -> int:
    """The container's oom_score_adj: the more memory it asks for, the later it is killed. capacity: of the node."""
    spec = pod['spec']
    if spec.get('priorityClassName') == NODE_CRITICAL or qos == 'Guaranteed':
        return GUARANTEED_SCORE
    if qos == 'BestEffort':
        return BEST_EFFORT_SCORE
    total = quantity.value(capacity.get('memory', '0')) or 1
    share = _unclaimed_share(spec)
    score = _score(c, share, total)
    if c.get('restartPolicy') == 'Always' and any(x['name'] == c['name'] for x in spec.get('initContainers') or ()):
        # A sidecar must not go before those it serves.
        score = min(score, *(_score(m, share, total) for m in spec['containers']))
    if score < BEST_EFFORT_SCORE + GUARANTEED_SCORE:
        return BEST_EFFORT_SCORE + GUARANTEED_SCORE
    return score - 1 if score == BEST_EFFORT_SCORE else score


def _score(c: Obj, share: int, total: int) -> int:
    return 1000 - 1000 * (_asked(c).get('memory', 0) + share) // total


def _unclaimed_share(spec: Obj) -> int:
    """Each container's share of the memory that its pod requests beyond the containers' own requests."""
    whole = _asked(spec).get('memory')
    if not whole:
        return 0
    containers = {key: spec.get(key) or () for key in ('containers', 'initContainers')}
    claimed = pod_total(containers, 'requests', in_integers, _asked).get('memory', 0)
    return (whole - claimed) // sum(map(len, containers.values()))


def pod_limits(pod: Obj, pod_pids: int) -> Limits:
    """The limits of the pod's own control group. pod_pids: its process limit, or 0. Source: cm ResourceConfigForPod."""
    return Limits(
        pod_pids=pod_pids,
        pod_cpu_milli=_total_limit(pod['spec'], 'cpu'),
        pod_memory_bytes=memory_limit(pod['spec']),
        pod_cpu_request_milli=requests(pod).get('cpu', 0),
    )


def limits_of(pod: Obj, c: Obj, totals: Limits) -> Limits:
    """The container's limits, for the kernel to enforce where it can. totals: see `pod_limits`."""
    cpu_milli = limit(c, 'cpu') or limit(pod['spec'], 'cpu')
    return replace(
        totals,
        cpu_milli=cpu_milli,
        cpu_request_milli=_asked(c).get('cpu', cpu_milli),
        memory_bytes=limit(c, 'memory') or limit(pod['spec'], 'memory'),
    )


def rlimits(c: Obj) -> dict[str, tuple[int, int]]:
    """The rlimits with which a single process can be limited without privilege.

    No core dumps beside the program; and, where memory is limited, a generous bound on a process's own writable memory:
    a process that outruns the watchdog gets ENOMEM. It is generous because stacks of threads count in full.
    """
    found = dict(NO_CORE_DUMPS)
    memory = limit(c, 'memory')
    if memory:
        most = DATA_FACTOR * memory + DATA_SPARE_BYTES
        found['RLIMIT_DATA'] = (most, most)
    return found


def priority(pod: Obj) -> int:
    """The pod's priority. Static pods have system priority, whatever their spec says."""
    source = (pod['metadata'].get('annotations') or {}).get('kubernetes.io/config.source', 'api')
    declared = int(pod['spec'].get('priority') or 0)
    return declared if source == 'api' else max(declared, SYSTEM_CRITICAL_PRIORITY)


def is_critical(pod: Obj) -> bool:
    """Whether the pod is static or has a system priority. Such pods are never evicted."""
    return priority(pod) >= SYSTEM_CRITICAL_PRIORITY
