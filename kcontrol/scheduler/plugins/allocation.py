"""Scores by the use of resources: the strategies of NodeResourcesFit, and NodeResourcesBalancedAllocation.

The default profile runs two of them for every pod and load, so they have an inlined form for cpu and memory.
Source of the formulas: pkg/scheduler/framework/plugins/noderesources (v1.36).
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from math import floor

from kcontrol.scheduler.framework import MAX_SCORE, Plugin
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.resources import CPU, EPHEMERAL, MEMORY, PODS, evenness
from kcontrol.scheduler.table import Load

LoadScorer = Callable[[PodInfo, Sequence[Load]], list[int] | None]
Weights = Mapping[str, int]
CPU_AND_MEMORY: Weights = {CPU: 1, MEMORY: 1}


def least_allocated(weights: Weights = CPU_AND_MEMORY) -> LoadScorer:
    """A scorer that gives the weighted mean of a node's free shares, in per cent."""

    def general(pod: PodInfo, load: Load) -> int:
        return int(_mean([((total - used) * MAX_SCORE // total, w) for used, total, w in _usage(pod, load, weights)]))

    def usual(pod: PodInfo, loads: Sequence[Load]) -> list[int]:
        cpu = float(pod.scoring_cpu)
        memory = float(pod.scoring_memory)
        scores = []
        for load in loads:
            used_cpu, all_cpu, used_memory, all_memory = load.scored
            c = all_cpu - used_cpu - cpu
            m = all_memory - used_memory - memory
            if c > 0.0 and m > 0.0:
                scores.append((floor(c * 100.0 / all_cpu) + floor(m * 100.0 / all_memory)) >> 1)
            else:
                scores.append(general(pod, load))
        return scores

    return usual if weights == CPU_AND_MEMORY else _each(general)


def most_allocated(weights: Weights) -> LoadScorer:
    """A scorer that gives the weighted mean of a node's used shares, in per cent."""

    def score(pod: PodInfo, load: Load) -> int:
        return int(_mean([(used * MAX_SCORE // total, w) for used, total, w in _usage(pod, load, weights)]))

    return _each(score)


def capacity_ratio(weights: Weights, shape: Sequence[tuple[int, int]]) -> LoadScorer:
    """The RequestedToCapacityRatio scorer.

    `shape` maps a utilization in per cent to a score from 0 to 10. Resources that score 0 do not count.
    """
    curve = curve_of(shape)

    def score(pod: PodInfo, load: Load) -> int:
        scores = [(y, w) for used, total, w in _usage(pod, load, weights) if (y := curve[used * 100 // total])]
        return int(_mean(scores) + 0.5)

    return _each(score)


def curve_of(shape: Sequence[tuple[int, int]]) -> list[int]:
    """The score for each utilization from 0 to 100, on straight lines between the points of a shape."""
    points = [(utilization, score * MAX_SCORE // 10) for utilization, score in shape]
    curve = [points[0][1]] * (points[0][0] + 1)
    for (x0, y0), (x1, y1) in pairwise([*points, (101, points[-1][1])]):
        curve += [y0 + int((y1 - y0) * step / (x1 - x0)) for step in range(1, x1 - x0 + 1)]
    return curve


def balanced(resources: Sequence[str] = (CPU, MEMORY)) -> Plugin:
    """The NodeResourcesBalancedAllocation plugin.

    It scores 75 if the pod leaves the balance of the used shares as it is, up to 100 if it improves it, and down to 50
    if it worsens it.
    """

    def general(pod: PodInfo, load: Load) -> int:
        names = [name for name in resources if _counts(name, pod, load)]
        before = [load.used.get(name, 0) / load.allocatable[name] for name in names]
        after = [(load.used.get(name, 0) + pod.requests.get(name, 0)) / load.allocatable[name] for name in names]
        return (150 + evenness(after) - evenness(before)) >> 1

    def score(pod: PodInfo, loads: Sequence[Load]) -> list[int] | None:
        if pod.requests.keys().isdisjoint(resources):
            return None
        if resources != (CPU, MEMORY):
            return [general(pod, load) for load in loads]
        cpu = float(pod.requests.get(CPU, 0))
        memory = float(pod.requests.get(MEMORY, 0))
        scores = []
        for load in loads:
            used_cpu, all_cpu, used_memory, all_memory = load.requested
            c = used_cpu + cpu
            m = used_memory + memory
            if c < all_cpu and m < all_memory:
                after = floor((1.0 - abs(c / all_cpu - m / all_memory) * 0.5) * 100.0)
                scores.append((150 - load.evenness + after) >> 1)
            else:
                scores.append(general(pod, load))
        return scores

    return Plugin('NodeResourcesBalancedAllocation', score_loads=score)


def _each(score: Callable[[PodInfo, Load], int]) -> LoadScorer:
    return lambda pod, loads: [score(pod, load) for load in loads]


def _counts(resource: str, pod: PodInfo, load: Load) -> bool:
    """Whether a resource counts for the score.

    The node must have it, and an extended one counts only for pods that request it.
    """
    wanted = resource in (CPU, MEMORY, EPHEMERAL) or (resource in pod.requests and resource != PODS)
    return wanted and resource in load.allocatable


def _usage(pod: PodInfo, load: Load, weights: Weights) -> Iterator[tuple[int, int, int]]:
    """For each resource that counts: its use with the pod (at most the capacity), the capacity and the weight."""
    for name, weight in weights.items():
        if _counts(name, pod, load):
            if name == CPU:
                used = int(load.scored[0]) + pod.scoring_cpu
            elif name == MEMORY:
                used = int(load.scored[2]) + pod.scoring_memory
            else:
                used = load.used.get(name, 0) + pod.requests.get(name, 0)
            yield min(used, load.allocatable[name]), load.allocatable[name], weight


def _mean(weighted: Iterable[tuple[int, int]]) -> float:
    total = weights = 0
    for score, weight in weighted:
        total = total + score * weight
        weights = weights + weight
    return total / weights if weights else 0
