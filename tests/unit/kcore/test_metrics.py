"""A scrape gives the text of Prometheus' own library, and shares the event loop."""

import asyncio

from prometheus_client import Counter, Gauge, Histogram, generate_latest

from kcore.metrics import SLICE_SAMPLES, CollectorRegistry, render, scrape


async def test_a_scrape_has_the_text_that_the_library_gives_at_once():
    registry = CollectorRegistry()
    Gauge('unused', '', ['name'], registry=registry)
    counter = Counter('calls', 'Two\nlines.', ['name'], registry=registry)
    histogram = Histogram('seconds', 'Time.', ['name'], registry=registry)
    for name in (*range(SLICE_SAMPLES), 'ü"\r\n# HELP a b\n# TYPE a gauge\n'):
        counter.labels(name).inc()
        histogram.labels(name).observe(1)
    assert await scrape(registry) == render(registry) == generate_latest(registry)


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
