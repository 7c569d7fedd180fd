"""Prometheus metrics without a global registry: fifty clusters fit into one process."""

import copy
import re
from collections.abc import Callable, Iterable, Iterator

from prometheus_client import CollectorRegistry, PlatformCollector, ProcessCollector
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_LATEST, generate_latest
from prometheus_client.registry import Collector

from kcore.features.gates import DEFAULT, Gates
from kcore.features.table import GATES
from kcore.loop_metrics import LoopCollector
from kcore.pacing import Pacer

__all__ = ['CONTENT_TYPE', 'CollectorRegistry', 'describe_process', 'render', 'scrape']

CONTENT_TYPE = CONTENT_TYPE_LATEST
SLICE_SAMPLES = 25
"""How many samples a scrape formats in one step."""
SLICE_ROWS = 512
"""The cost of that step in the unit of `kcore.steps`: about a millisecond."""
_HEADING = re.compile(rb'^(# HELP .*\n# TYPE .*\n)', re.MULTILINE)
_Section = tuple[bytes, bytes]
"""The heading of a metric, and the lines of some of its samples."""


def render(registry: Collector) -> bytes:
    """The text that a scraper reads. A server uses `scrape`."""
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
    for family in registry.collect():
        part = copy.copy(family)
        for start in range(0, len(family.samples) or 1, SLICE_SAMPLES):  # a metric without samples keeps its heading
            part.samples = family.samples[start : start + SLICE_SAMPLES]
            # There can be several headings, since the library gives the `_created` samples one of their own.
            _, *texts = _HEADING.split(generate_latest(_OneFamily(part)))
            yield from zip(texts[::2], texts[1::2], strict=True)


def _joined(sections: Iterable[_Section]) -> bytes:
    """Join the sections. The format demands that all samples of a metric follow its only heading."""
    by_heading: dict[bytes, list[bytes]] = {}
    for heading, lines in sections:
        by_heading.setdefault(heading, [heading]).append(lines)
    return b''.join(text for texts in by_heading.values() for text in texts)


def describe_process(registry: CollectorRegistry, gates: Callable[[], Gates] = lambda: DEFAULT) -> None:
    """Add what every component exports: `process_*`, the version, the feature gates and the event loop's delay."""
    ProcessCollector(registry=registry)
    PlatformCollector(registry=registry)
    registry.register(_Release(gates))
    registry.register(LoopCollector())


class _OneFamily(Collector):
    def __init__(self, family: Metric) -> None:
        self._family = family

    def collect(self) -> list[Metric]:
        return [self._family]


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
