"""Evaluates a metric query over the counts of all nodes."""

from collections import Counter, defaultdict
from dataclasses import replace

from kapi.server.loki.nodes import Nodes
from kcore.logql.metrics import Key, Metric, Range, Vector, evaluate, ranges
from kcore.logql.model import SECOND, SERIES_MAX, TOO_MANY_SERIES, QueryError, Search
from kcore.meta.objects import Obj
from kcore.pacing import Pacer

SAMPLES_MAX = 500_000
"""A query that yields more samples gets 400."""
SAMPLE_ROWS = 2
"""The cost of computing one sample, in the unit of `kcore.steps`."""


async def samples(nodes: Nodes, metric: Metric, search: Search) -> dict[Key, list[tuple[float, str]]]:
    """Evaluate a metric query.

    Returns the time in seconds and the value of each point, by series. Raises QueryError, Forbidden, Unavailable.
    """
    counts: dict[Range, Vector] = {part: {} for part in ranges(metric)}
    changes: dict[int, Counter[tuple[Range, Key]]] = defaultdict(Counter)

    def take(_: str, answer: Obj) -> None:
        for part, series in zip(counts, answer.get('ranges', ()), strict=False):
            for labels, steps in series:
                key = part, tuple(map(tuple, labels))
                counts[part][key[1]] = 0
                for point, change in steps:
                    changes[point][key] += change
            if len(counts[part]) > SERIES_MAX:
                raise QueryError(TOO_MANY_SERIES)

    await nodes.ask_all(replace(search, kind='samples'), take)
    found = defaultdict(list)
    total = 0
    pacer = Pacer()
    values: dict[Key, str] = {}
    for point, time in enumerate(search.points):
        if point in changes or not point:
            for (part, key), change in changes[point].items():
                counts[part][key] += change
            values = {key: _text(value) for key, value in evaluate(metric, counts).items()}
        for key, value in values.items():
            found[key].append((round(time / SECOND, 3), value))
        total = total + len(values)
        if total > SAMPLES_MAX:
            raise QueryError(f'the result has more than {SAMPLES_MAX} samples: increase the step')
        await pacer.spend(1 + SAMPLE_ROWS * len(values) + sum(map(len, counts.values())))
    return dict(sorted(found.items()))


def _text(value: float) -> str:
    text = repr(value).removesuffix('.0')
    return {'nan': 'NaN', 'inf': '+Inf', '-inf': '-Inf'}.get(text, text)
