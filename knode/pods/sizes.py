"""The resources that a pod's containers run with, compared with those that it was granted. Pure.

A container without a limit of its own has that of its pod.
Source: kuberuntime_manager.go computePodResizeAction and validateMemoryResizeAction, kubelet_pods.go
convertToAPIPodLevelResourcesStatus.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from kcore.meta import quantity
from kcore.meta.objects import Obj
from kcore.meta.podresources import Side, exactly, pod_total
from knode.pods.model import PodView, containers_of
from knode.pods.resources import COMPUTE, limit
from knode.runtime.driver import ContainerRecord

LISTS = ('initContainers', 'containers')


def resized_resources(spec: Obj, c: Obj, r: ContainerRecord) -> set[str]:
    """The names of the resources in which an attempt's requests or limits differ from those of its container."""
    if not is_resized(spec, c, r):
        return set()
    given = _amounts(r.facts.pod_resources, r.facts.resources)
    wanted = _amounts(spec.get('resources'), c.get('resources'))
    return {name for (_, name), _ in given.items() ^ wanted.items()}


def is_resized(spec: Obj, c: Obj, r: ContainerRecord) -> bool:
    """Whether the resources of the container or of its pod have changed since the attempt got them."""
    given = r.facts.resources, r.facts.pod_resources or {}
    return given[0] is not None and given != (c.get('resources') or {}, spec.get('resources') or {})


def is_resizing(view: PodView) -> bool:
    latest = ((c, view.latest(c['name'])) for c, kind in containers_of(view.spec) if kind != 'ephemeral')
    return any(r is not None and r.running and is_resized(view.spec, c, r) for c, r in latest)


def size_facts(spec: Obj, c: Obj) -> dict[str, Any]:
    """The facts of an attempt that has the resources of this container and pod."""
    return {'resources': c.get('resources') or {}, 'pod_resources': spec.get('resources') or None}


def _amounts(of_pod: Mapping[str, Any] | None, own: Mapping[str, Any] | None) -> dict[tuple[str, str], str]:
    inherited = {('limits', name): amount for name, amount in ((of_pod or {}).get('limits') or {}).items()}
    return inherited | {(s, name): a for s in ('requests', 'limits') for name, a in ((own or {}).get(s) or {}).items()}


def actuated(spec: Obj, running: Iterable[ContainerRecord]) -> Obj:
    """The pod's spec with the resources that its running containers have."""
    known = {r.name: r.facts for r in running if r.facts.resources is not None and r.facts.kind != 'ephemeral'}
    of_pod = spec.get('resources') or None
    lists = {
        key: [{**c, 'resources': known[c['name']].resources} if c['name'] in known else c for c in spec.get(key) or ()]
        for key in LISTS
    }
    earlier = (facts.pod_resources for facts in known.values() if facts.pod_resources != of_pod)
    return {**spec, **lists, 'resources': next(earlier, of_pod)}


def suspects(
    spec: Obj, running: Mapping[str, ContainerRecord], used: Mapping[str, int]
) -> list[tuple[ContainerRecord, int]]:
    """Containers that seem to exceed a memory limit, with that limit. For a pod's limit, it is the largest one.

    running:  by container name.
    used:     bytes by container id.
    """
    found = []
    spec = actuated(spec, running.values())
    for c, _ in containers_of(spec):
        most = limit(c, 'memory')
        record = running.get(c['name'])
        if most and record is not None and used.get(record.id, 0) > most:
            found.append((record, most))
    whole = limit(spec, 'memory')
    total = sum(used.get(r.id, 0) for r in running.values())
    if not found and whole and total > whole:
        largest = max(running.values(), key=lambda r: used.get(r.id, 0))
        found.append((largest, whole - total + used.get(largest.id, 0)))
    return found


def lowered_limits(spec: Obj, running: list[ContainerRecord]) -> dict[str, int]:
    """The memory limits that a resize adds or lowers, by container name. That of the pod has the empty name."""
    before = dict(_memory_limits(actuated(spec, running)))
    return {name: most for name, most in _memory_limits(spec) if most and not 0 < before[name] <= most}


def _memory_limits(spec: Obj) -> Iterator[tuple[str, int]]:
    yield '', limit(spec, 'memory')
    yield from ((c['name'], limit(c, 'memory')) for key in LISTS for c in spec.get(key) or ())


def below_usage(lowered: Mapping[str, int], used: Mapping[str, int]) -> str:
    """Why these memory limits cannot be set yet; empty if they can. used: bytes by container name."""
    used = {**used, '': sum(used.values())}
    problems = []
    for name, most in lowered.items():
        if used.get(name, 0) >= most:
            whose = f'container "{name}"' if name else 'pod'
            problems.append(f'attempting to set {whose} memory limit ({most}) below current usage ({used[name]})')
    listed = problems[0] if len(problems) == 1 else f'[{", ".join(problems)}]'
    return f'cannot decrease memory limits: {listed}' if problems else ''


def pod_status(view: PodView) -> dict[str, Any]:
    """`resources` and `allocatedResources` of a pod's status. A resource is limited only if all of the pod is."""
    spec = actuated(view.spec, view.running())
    containers = [c for key in LISTS for c in spec[key]]
    limited = [name for name in COMPUTE if limit(spec, name) or all(limit(c, name) for c in containers)]
    sides = {'requests': _total(spec, 'requests', COMPUTE), 'limits': _total(spec, 'limits', limited)}
    return {
        'resources': {side: amounts for side, amounts in sides.items() if amounts},
        'allocatedResources': _total(view.spec, 'requests') or None,
    }


def _total(spec: Obj, side: Side, names: Iterable[str] | None = None) -> dict[str, str]:
    """A pod's requests or limits. As upstream, a sum is written like the first of its terms."""
    total = pod_total(spec, side, exactly)
    written = dict(spec.get('overhead') or {})
    for part in reversed((spec, *spec['containers'], *(spec.get('initContainers') or ()))) if total else ():
        written |= (part.get('resources') or {}).get(side) or {}
    wanted = total if names is None else filter(total.__contains__, names)
    return {name: quantity.format(total[name], quantity.format_of(written[name])) for name in wanted}
