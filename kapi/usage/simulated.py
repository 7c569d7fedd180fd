"""Summaries for simulated nodes, which have no agent to ask: the `cpu` and `memory` of their pods' scripts. Pure."""

from collections.abc import Iterable, Sequence
from datetime import datetime

from kcore.contracts.simulation import script_setting
from kcore.meta import quantity
from kcore.meta.objects import Obj, annotations_of, spec_of, status_of
from kcore.meta.times import format_time

WINDOW_S = 10


def summaries(nodes: Iterable[str], pods: Iterable[Obj], now: datetime) -> dict[str, Obj]:
    """The summary of each simulated node by name, in the format of an agent's /stats/summary."""
    stamp = format_time(now)
    found: dict[str, list[Obj]] = {name: [] for name in nodes}
    for pod in pods:
        neighbours = found.get(spec_of(pod).get('nodeName', ''))
        if neighbours is not None:
            containers = [_container(pod, name, stamp) for name in _running(pod)]
            neighbours.append({'podRef': pod['metadata'], 'containers': containers, **_total(containers, stamp)})
    return {name: {'node': _total(held, stamp), 'pods': held} for name, held in found.items()}


def _running(pod: Obj) -> list[str]:
    listed = (s for key in ('initContainerStatuses', 'containerStatuses') for s in status_of(pod).get(key) or ())
    return [s['name'] for s in listed if 'running' in s.get('state', ())]


def _container(pod: Obj, name: str, stamp: str) -> Obj:
    try:
        cpu, memory = (
            quantity.parse(script_setting(annotations_of(pod), key, name) or '0') for key in ('cpu', 'memory')
        )
    except ValueError:  # the next start of the container reports it
        return {'name': name, **_stats(0, 0, stamp)}
    return {'name': name, **_stats(int(cpu * 10**9), int(memory), stamp)}


def _total(parts: Sequence[Obj], stamp: str) -> Obj:
    nanocores = sum(part['cpu']['usageNanoCores'] for part in parts)
    return _stats(nanocores, sum(part['memory']['workingSetBytes'] for part in parts), stamp)


def _stats(nanocores: int, memory: int, stamp: str) -> Obj:
    cpu = {'time': stamp, 'windowSeconds': WINDOW_S, 'usageNanoCores': nanocores}
    return {'cpu': cpu, 'memory': {'workingSetBytes': memory}}
