"""The monitor of the event loop, with real signals. Holds are made of CPU time."""

import asyncio
import gc
import json
import signal
import time

import pytest
import structlog
from structlog.testing import capture_logs

from kcore import loop_delay, metrics, tasks
from kcore.loop_metrics import LoopCollector
from tests.support import loops

LONG_S = 0.04


@pytest.fixture(autouse=True)
def holds_file(monkeypatch, tmp_path):
    monkeypatch.setattr(loop_delay, 'LONG_S', LONG_S)
    monkeypatch.setenv(loop_delay.FILE_VARIABLE, str(tmp_path / 'holds'))
    return tmp_path / 'holds'


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(10_000))


def compute_sampled(seconds):
    """Hold the loop for so long after the timer's first signal. On a busy machine the kernel may send that late."""
    [monitor] = loop_delay.RUNNING
    while monitor._hold is None:
        sum(range(10_000))
    compute(seconds)
    signal.raise_signal(signal.SIGVTALRM)


def watch(work):
    """Run `work` as the task `worker` of a monitored loop. Returns the log's lines and the metrics."""
    registry = metrics.CollectorRegistry()
    metrics.describe_process(registry)

    async def main():
        with loop_delay.monitored():
            await tasks.start_detached('worker', work())
            return {s.name: s.value for family in registry.collect() for s in family.samples}

    gc.collect(1)
    with capture_logs() as lines:
        return lines, loops.run(main())


def test_a_long_hold_is_logged_with_its_task_request_and_function(holds_file):
    @loop_delay.serves_requests(lambda request: request['path'])
    async def serve(request):
        with structlog.contextvars.bound_contextvars(controller='job'):
            compute_sampled(3 * LONG_S)

    (line,), figures = watch(lambda: serve({'path': '/apis', 'token': 'secret'}))
    assert (line['event'], line['task'], line['request']) == ('event loop was held', 'worker', '/apis')
    assert 'compute' in line['stack'][0]
    assert 'secret' not in str(line)
    assert figures['kubeling_event_loop_hold_seconds_sum'] >= LONG_S
    assert json.loads(holds_file.read_text())['controller'] == 'job'


def test_a_hold_inside_one_call_into_c_is_seen():
    began = time.thread_time()
    sum(range(1_000_000))
    count = int(1_000_000 * 10 * LONG_S / (time.thread_time() - began))

    async def work():
        sum(range(count))

    (line,), _ = watch(work)
    assert line['cpu_ms'] >= LONG_S * 1000


def test_work_that_yields_is_no_hold():
    async def work():
        for _ in range(100):
            compute(LONG_S / 40)
            await asyncio.sleep(0)

    lines, figures = watch(work)
    assert figures['kubeling_event_loop_hold_seconds_count'] > 0
    assert lines == []


def test_a_loop_that_does_not_run_is_delayed_but_not_held():
    async def work():
        signal.raise_signal(signal.SIGVTALRM)
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        time.sleep(2 * LONG_S)  # like SIGSTOP, or a busy machine

    lines, figures = watch(work)
    assert figures['kubeling_event_loop_delay_seconds_sum'] >= 2 * LONG_S
    assert figures['kubeling_event_loop_hold_seconds_sum'] < LONG_S
    assert lines == []


def test_an_idle_loop_is_not_woken():
    _, figures = watch(lambda: asyncio.sleep(10 * loop_delay.PERIOD_S))
    assert figures['kubeling_event_loop_delay_seconds_count'] == 0


def test_after_a_line_only_a_much_longer_hold_is_logged():
    async def work():
        for factor in (3, 3, 8):
            compute_sampled(factor * LONG_S)
            await asyncio.sleep(0)

    lines, _ = watch(work)
    assert [line['unlogged'] for line in lines] == [0, 1]


def test_a_process_without_a_monitor_has_no_timer_and_no_metric():
    watch(lambda: asyncio.sleep(0))
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)
    assert list(LoopCollector().collect()) == []
