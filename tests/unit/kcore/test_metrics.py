"""A scrape gives the text of Prometheus' own library, and shares the event loop."""

import asyncio
import re

from prometheus_client import Counter, Gauge, Histogram, generate_latest
from prometheus_client.core import GaugeMetricFamily

from kcore.metrics import SLICE_SAMPLES, CollectorRegistry, render, scrape


class Fixed:
    def __init__(self, family):
        self.collect = lambda: [family]


async def test_a_scrape_has_the_text_that_the_library_gives_at_once():
    registry = CollectorRegistry()
    Gauge('unused', '', ['name'], registry=registry)
    counter = Counter('calls', 'Two\nlines, \\ "quoted".', ['name'], registry=registry)
    histogram = Histogram('seconds', 'Time.', ['name'], registry=registry, buckets=(0.5, 2.5e7))
    for name in (*range(SLICE_SAMPLES), 'ü"\\\r\n# HELP a b\n# TYPE a gauge\n'):
        counter.labels(name).inc()
        histogram.labels(name).observe(1)
    timed = GaugeMetricFamily('timed', 'With a time.', labels=['z', 'a'])
    for value in (float('nan'), float('-inf'), 12345678, True):
        timed.add_metric(['', str(value)], value, timestamp=1_700_000_000.25)
    registry.register(Fixed(timed))
    assert await scrape(registry) == render(registry) == generate_latest(registry)


def test_the_bound_of_a_bucket_is_written_as_by_go():
    registry = CollectorRegistry()
    Histogram('seconds', 'Time.', registry=registry, buckets=(0.05, 1, 10, 2_592_000))
    assert re.findall(rb'le="(.*)"', render(registry)) == [b'0.05', b'1', b'10', b'2.592e+06', b'+Inf']


async def test_a_large_metric_lets_other_tasks_run_but_does_not_wait_for_them_after_each_slice():
    registry = CollectorRegistry()
    gauge = Gauge('size', 'Size.', ['name'], registry=registry)
    for name in range(80 * SLICE_SAMPLES):
        gauge.labels(name).set(1)
    scraping = asyncio.create_task(scrape(registry))
    turns = 0
    while not scraping.done():
        await asyncio.sleep(0)
        turns += 1
    assert 10 <= turns <= 20, 'on a busy server, each pause costs the scrape a long iteration of the loop'
