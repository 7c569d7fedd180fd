"""Prometheus metrics without a global registry: fifty clusters fit into one process.

The text format is written here, because the library escapes each label of each sample anew, which takes three times as
long. The names of metrics and of labels are ours, and need no escaping.
Source: Prometheus' documentation, "Exposition formats".
"""

import functools
from collections.abc import Callable, Iterable, Iterator

from prometheus_client import CollectorRegistry, PlatformCollector, ProcessCollector
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_LATEST
from prometheus_client.registry import Collector
from prometheus_client.samples import Sample
from prometheus_client.utils import floatToGoString

from kcore.features.gates import DEFAULT, Gates
from kcore.features.table import GATES
from kcore.loop_metrics import LoopCollector
from kcore.pacing import Pacer

__all__ = ['CONTENT_TYPE', 'CollectorRegistry', 'describe_process', 'render', 'scrape']

CONTENT_TYPE = CONTENT_TYPE_LATEST
SLICE_SAMPLES = 100
"""How many samples a scrape formats in one step."""
SLICE_ROWS = 512
"""The cost of that step in the unit of `kcore.steps`: under a millisecond."""
_HEADING = '# HELP {0} {1}\n# TYPE {0} {2}\n'
_ESCAPES = str.maketrans({'\\': r'\\', '\n': r'\n', '"': r'\"'})
_Section = tuple[str, str]
"""The heading of a metric, and the lines of some of its samples."""


def render(registry: Collector) -> bytes:
    """The text that a scraper reads. A server with many samples uses `scrape`."""
    return _joined(_sections(registry))


async def scrape(registry: Collector) -> bytes:
    """Like `render`, but other tasks run in between. A thread would delay them more, by holding the interpreter's lock.

    So a collector must not yield from a loop over something that can change. It may yield a large metric in parts.
    """
    sections = []
    pacer = Pacer()
    for section in _sections(registry):
        sections.append(section)
        await pacer.spend(SLICE_ROWS)
    return _joined(sections)


def _sections(registry: Collector) -> Iterator[_Section]:
    # These caches end with the scrape, so they keep no name of a deleted object.
    label = functools.cache(_label)
    number = functools.cache(floatToGoString)

    def line(sample: Sample) -> str:
        labels = ','.join(map(label, sorted(sample.labels.items())))
        series = f'{sample.name}{{{labels}}}' if labels else sample.name
        time = '' if sample.timestamp is None else f' {int(float(sample.timestamp) * 1000)}'
        return f'{series} {number(sample.value)}{time}\n'

    for family in registry.collect():
        for heading, samples in _headed(family):
            for start in range(0, len(samples) or 1, SLICE_SAMPLES):  # a metric without samples keeps its heading
                yield heading, ''.join(map(line, samples[start : start + SLICE_SAMPLES]))


def _headed(family: Metric) -> Iterator[tuple[str, list[Sample]]]:
    """The samples of a metric under its heading. The times at which its series began are a gauge of their own."""
    text = family.documentation.replace('\\', r'\\').replace('\n', r'\n')
    name = f'{family.name}_total' if family.type == 'counter' else family.name
    created = f'{family.name}_created'
    yield _HEADING.format(name, text, family.type), [each for each in family.samples if each.name != created]
    if times := [each for each in family.samples if each.name == created]:
        yield _HEADING.format(created, text, 'gauge'), times


def _label(pair: tuple[str, str]) -> str:
    name, value = pair
    if name == 'le':
        value = value.removesuffix('.0')  # queries compare a bucket's bound as text, and Go writes it so
    return f'{name}="{value.translate(_ESCAPES)}"'


def _joined(sections: Iterable[_Section]) -> bytes:
    """Join the sections. The format demands that all samples of a metric follow its only heading."""
    by_heading: dict[str, list[str]] = {}
    for heading, lines in sections:
        by_heading.setdefault(heading, [heading]).append(lines)
    return ''.join(text for texts in by_heading.values() for text in texts).encode()


def describe_process(registry: CollectorRegistry, gates: Callable[[], Gates] = lambda: DEFAULT) -> None:
    """Add what every component exports: `process_*`, the version, the feature gates and the event loop's delay."""
    ProcessCollector(registry=registry)
    PlatformCollector(registry=registry)
    registry.register(_Release(gates))
    registry.register(LoopCollector())


class _Release(Collector):
    def __init__(self, gates: Callable[[], Gates]) -> None:
        self._gates = gates

    def collect(self) -> Iterator[Metric]:
        gates = self._gates()
        labels = ('git_version', 'major', 'minor')
        build = GaugeMetricFamily('kubernetes_build_info', 'The Kubernetes version that is served.', labels=labels)
        build.add_metric((f'v{gates.version}', '1', str(gates.minor)), 1)
        enabled = GaugeMetricFamily('kubernetes_feature_enabled', '1 for an enabled feature gate.', labels=('name',))
        for name in GATES:
            enabled.add_metric((name,), gates.is_enabled(name))
        yield from (build, enabled)
