"""The measurements of `kcore.loop_delay` as Prometheus metrics."""

from collections.abc import Iterator

from prometheus_client.core import HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from kcore import loop_delay


class LoopCollector(Collector):
    """Two histograms, if this process measures its event loop."""

    def collect(self) -> Iterator[Metric]:
        for monitor in list(loop_delay.RUNNING):
            for name, text, found in (
                ('delay', 'Wall time for which a callback waited for the event loop.', monitor.delays),
                ('hold', 'CPU time that the event loop used while a callback waited.', monitor.holds),
            ):
                full_name = f'kubeling_event_loop_{name}_seconds'
                yield HistogramMetricFamily(full_name, text, buckets=found.form(), sum_value=found.total)
