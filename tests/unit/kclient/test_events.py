"""Events are counted, combined and limited."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime
from unittest.mock import AsyncMock, Mock

import pytest

from kclient.api import Client
from kclient.errors import failure, from_status
from kclient.events import (
    BURST,
    QUEUE_MAX,
    REFILL_PER_S,
    SENDERS,
    SIMILAR_WINDOW_S,
    Correlator,
    EventRecorder,
    Fact,
    Pace,
)
from kclient.kubeconfig import ClientConfig
from kcore import tasks
from kcore.sim import World
from tests.lab.waiting import until

NOW = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
POD = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'p', 'namespace': 'default', 'uid': '1'}}


def fact(message: str, name: str = 'p') -> Fact:
    return Fact({'kind': 'Pod', 'name': name, 'namespace': 'default'}, 'Normal', 'Why', message, NOW)


def test_a_repeated_event_raises_its_count():
    correlator = Correlator('me', '')
    first = correlator.take(fact('x'), 0, 'aa')
    second = correlator.take(fact('x'), 1, 'bb')
    assert first[0] == second[0] == 'p.aa'
    assert (first[2], second[2]) == (1, 2)
    assert second[1]['count'] == 2


def test_many_different_messages_of_one_reason_are_combined():
    correlator = Correlator('me', '')
    taken = [correlator.take(fact(f'm{i}'), 0, str(i)) for i in range(11)]
    messages = [event['message'] for _, event, _ in taken]
    assert [(name, count) for name, _, count in taken[8:]] == [('p.8', 1), ('p.9', 1), ('p.9', 2)]
    assert messages[8] == 'm8'
    assert messages[9] == '(combined from similar events): m9'


def test_an_object_with_too_many_events_is_throttled_without_affecting_others():
    correlator = Correlator('me', '')
    sent = [correlator.take(fact('x'), 0, 'a') for _ in range(BURST + 5)]
    assert sent.count(None) == 5
    assert correlator.take(fact('x', name='q'), 0, 'a') is not None
    assert correlator.take(fact('x'), 301, 'a')[2] == BURST + 6, 'what was held back counts'


def test_warnings_are_throttled_apart_from_the_normal_events_of_their_object():
    correlator = Correlator('me', '')
    failed_probe = replace(fact('Readiness probe failed'), type='Warning')
    sent = [correlator.take(failed_probe, 0, 'a') for _ in range(BURST + 1)]
    assert sent[-1] is None
    assert correlator.take(fact('Container failed liveness probe, will be restarted'), 0, 'b') is not None


async def test_recorded_events_reach_the_api_and_are_counted_there(api, client, env):
    recorder = EventRecorder(client, env, 'me', 'host-1')
    task = asyncio.ensure_future(recorder.run())
    for _ in range(3):
        recorder.event(POD, 'Warning', 'BackOff', 'again')
    await until(lambda: api.all('events') and api.all('events')[0]['count'] == 3)
    (event,) = api.all('events')
    assert event['involvedObject'] == {
        'kind': 'Pod',
        'namespace': 'default',
        'name': 'p',
        'uid': '1',
        'apiVersion': 'v1',
    }
    assert (event['source'], event['type'], event['reason']) == (
        {'component': 'me', 'host': 'host-1'},
        'Warning',
        'BackOff',
    )
    # The server forgot it (its time to live passed): the next one is a new event.
    api.remove('events', 'default', event['metadata']['name'])
    recorder.event(POD, 'Warning', 'BackOff', 'again')
    await until(lambda: api.all('events'))
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def test_after_a_burst_events_are_paced_and_a_quiet_time_allows_another_burst():
    pace = Pace(per_s=10, burst=3)
    assert [round(pace.take(0.0), 6) for _ in range(5)] == [0, 0, 0, 0.1, 0.2]
    assert [round(pace.take(60.0), 6) for _ in range(4)] == [0, 0, 0, 0.1]
    assert {Pace().take(0.0) for _ in range(1000)} == {0.0}


async def test_the_recorder_keeps_to_its_pace(client, env, monkeypatch):
    waits = []
    monkeypatch.setattr('kclient.events.asyncio.sleep', lambda seconds: no_wait(waits, seconds))
    recorder = EventRecorder(client, env, 'me', pace=Pace(per_s=0.001, burst=2))
    for n in range(3):
        recorder.event(
            POD | {'metadata': {'name': f'p{n}', 'namespace': 'default', 'uid': str(n)}}, 'Normal', 'Why', 'x'
        )
    task = asyncio.ensure_future(recorder.run())
    while len(waits) < 3:
        await asyncio.wait({task}, timeout=0.01)
    task.cancel()
    assert sorted(round(w, -2) for w in waits) == [0, 0, 1000]


async def no_wait(waits, seconds):
    waits.append(seconds)


async def test_a_full_queue_drops_events_and_counts_them(client, env):
    recorder = EventRecorder(client, env, 'me')
    for _ in range(QUEUE_MAX + 3):
        recorder.event(POD, 'Normal', 'Why', 'x')
    assert recorder.dropped == 3


async def test_events_of_one_object_are_sent_in_order_and_other_objects_do_not_wait_for_it(client, env):
    recorder = EventRecorder(client, env, 'me')
    sent = []
    held = asyncio.Event()

    async def create(_, event):
        sent.append((event['involvedObject']['name'], event['reason']))
        if event['involvedObject']['name'] == 'p':
            await held.wait()

    client.create = create
    for name in ('p', 'q'):
        for reason in ('Created', 'Started'):
            recorder.event({'kind': 'Pod', 'metadata': {'name': name, 'uid': name}}, 'Normal', reason, 'x')
    task = asyncio.ensure_future(recorder.run())
    await until(lambda: ('q', 'Started') in sent)
    assert [reason for name, reason in sent if name == 'p'] == ['Created']
    held.set()
    await until(lambda: ('p', 'Started') in sent)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_what_was_recorded_a_moment_before_an_orderly_stop_is_sent(api, client, env):
    recorder = EventRecorder(client, env, 'me')
    task = asyncio.ensure_future(recorder.run())
    await asyncio.sleep(0)
    for number in range(SENDERS + 3):
        pod = {'kind': 'Pod', 'metadata': {'name': f'p{number}', 'uid': str(number)}}
        recorder.event(pod, 'Normal', 'Killing', 'Stopping container c')
        recorder.event(pod, 'Normal', 'Gone', 'x')
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    assert len(api.all('events')) == 2 * (SENDERS + 3)
    assert recorder.dropped == 0


async def test_a_server_that_hangs_holds_up_a_stop_for_a_second_and_no_longer(client, env):
    recorder = EventRecorder(client, env, 'me')

    async def create(_, event):
        await asyncio.Event().wait()

    client.create = create
    for number in range(3):
        recorder.event({'kind': 'Pod', 'metadata': {'name': str(number)}}, 'Normal', 'Gone', 'x')
        recorder.event({'kind': 'Pod', 'metadata': {'name': str(number)}}, 'Normal', 'Gone', 'y')
    task = asyncio.ensure_future(recorder.run())
    await asyncio.sleep(0)
    task.cancel()
    async with asyncio.timeout(60):
        await asyncio.gather(task, return_exceptions=True)
    assert recorder.dropped == 6


async def test_a_write_that_a_stop_interrupts_is_sent_again(api, client, env):
    recorder = EventRecorder(client, env, 'me')
    writing = asyncio.Event()

    async def hang_once(_, event):
        del client.create
        writing.set()
        await asyncio.Event().wait()

    client.create = hang_once
    task = asyncio.ensure_future(recorder.run())
    recorder.event(POD, 'Normal', 'Killing', 'x')
    await writing.wait()
    await tasks.stop(task)
    assert [event['reason'] for event in api.all('events')] == ['Killing']


def test_the_bucket_of_an_object_refills_by_one_event_in_five_minutes():
    correlator = Correlator('me', '')
    assert all(correlator.take(fact('x'), 0, 'a') for _ in range(25))
    assert correlator.take(fact('x'), 299, 'a') is None
    assert correlator.take(fact('x'), 300, 'a') is not None
    assert correlator.take(fact('x'), 301, 'a') is None
    assert [correlator.take(fact('x'), 301 + 26 / REFILL_PER_S, 'a') is not None for _ in range(26)].count(True) == 25


def test_ten_quiet_minutes_end_the_combining_of_similar_events():
    correlator = Correlator('me', '')
    for i in range(11):
        correlator.take(fact(f'm{i}'), 0, str(i))
    assert correlator.take(fact('late'), SIMILAR_WINDOW_S - 1, 'x')[1]['message'].startswith('(combined')
    still = correlator.take(fact('later'), 1.9 * SIMILAR_WINDOW_S, 'x')
    assert still[1]['message'].startswith('(combined'), 'counted from the last one, not from the first'
    assert correlator.take(fact('fresh'), 3 * SIMILAR_WINDOW_S, 'x')[1]['message'] == 'fresh'


def test_an_event_count_restarts_only_when_its_entry_is_evicted_or_its_object_is_deleted(monkeypatch):
    monkeypatch.setattr('kclient.events.CACHE_MAX', 2)
    correlator = Correlator('me', '')

    def counts(uids: str) -> list[int]:
        return [correlator.take(Fact({'uid': uid}, 'Normal', 'Why', 'x', NOW), 0, 'aa')[2] for uid in uids]

    assert counts('abacab') == [1, 1, 2, 1, 3, 1]
    correlator.forget_object('c')
    correlator.forget_object('b')
    assert counts('ab') == [4, 1]


async def test_repetitions_that_wait_together_are_one_write(api, env):
    heard = []
    async with Client(ClientConfig((api.url,)), env, user_agent='test', observe=heard.append) as client:
        recorder = EventRecorder(client, env, 'me')
        for _ in range(2):
            task = asyncio.ensure_future(recorder.run())
            await asyncio.sleep(0)
            for message in 'abaa':
                recorder.event(POD, 'Normal', 'Why', message)
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
    assert [answer.call.method for answer in heard] == ['POST', 'POST', 'PATCH', 'PATCH']
    assert {event['message']: event['count'] for event in api.all('events')} == {'a': 6, 'b': 2}


@pytest.mark.parametrize('uid', ['1', None])
async def test_a_deleted_object_is_forgotten_although_its_event_was_waiting_or_has_no_uid(api, client, env, uid):
    recorder = EventRecorder(client, env, 'me')
    for left in (None, POD):
        task = asyncio.ensure_future(recorder.run())
        await asyncio.sleep(0)
        recorder.event(POD | {'metadata': POD['metadata'] | {'uid': uid}}, 'Normal', 'Why', 'x')
        recorder.forget_deleted(POD, left)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert [event['count'] for event in api.all('events')] == [1, 1]


def write_times(timeline: list[tuple[float, str, str]]) -> list[float]:
    """Record each (second, pod, reason) in virtual time, and return the seconds at which the recorder writes."""
    world = World(1)
    began = world.clock.monotonic()
    times = []
    write = AsyncMock(side_effect=lambda *_: times.append(round(world.clock.monotonic() - began, 3)))

    async def record() -> None:
        recorder = EventRecorder(Mock(create=write, patch=write), world.host('127.0.0.1').env, 'me')
        task = asyncio.ensure_future(recorder.run())
        for second, name, reason in timeline:
            await asyncio.sleep(began + second - world.clock.monotonic())
            recorder.event({'kind': 'Pod', 'metadata': {'name': name}}, 'Normal', reason, f'at {second}')
        await asyncio.sleep(60)
        await tasks.stop(task)

    world.run(record())
    return times


def test_the_events_of_nine_pods_that_start_together_do_not_wait():
    steps = {0.01: 'Pulled', 0.02: 'Created', 0.03: 'Started'}
    timeline = [(second, f'p{n}', reason) for second, reason in steps.items() for n in range(9)]
    assert write_times(timeline) == [second for second, _, _ in timeline]


def test_a_steady_trickle_of_events_never_waits():
    seconds = [n / 5 for n in range(50)]
    assert write_times([(second, f'p{second}', 'Started') for second in seconds]) == seconds


def test_events_wait_as_long_as_the_load_lasts():
    times = write_times([*((n / 100, f'p{n}', 'Started') for n in range(300)), (5, 'late', 'Started')])
    groups = sorted(set(times[9:-1]))
    assert (len(times), len(groups), times[-1]) == (301, 6, 5), groups


def test_the_combined_events_of_a_burst_are_one_write():
    times = write_times([(n / 100, 'owner', 'SuccessfulCreate') for n in range(BURST)])
    assert times == [0, 0.01, 0.02, 0.03, 0.04, 0.05, 0.06, 0.07, 0.08, 0.59]


def test_a_new_object_with_an_old_name_has_its_own_events_and_its_own_bucket():
    correlator = Correlator('me', '')
    old, new = (replace(fact('x'), involved=fact('x').involved | {'uid': uid}) for uid in '12')
    assert [correlator.take(old, 0, 'old') for _ in range(BURST + 1)][-1] is None
    name, _, count = correlator.take(new, 0, 'new')
    assert (name, count) == ('p.new', 1)


@pytest.mark.parametrize(('host', 'source'), [('', {'component': 'me'}), ('n1', {'component': 'me', 'host': 'n1'})])
def test_an_event_names_its_component_and_its_host_if_there_is_one(host, source):
    _, event, _ = Correlator('me', host).take(fact('x'), 0, 'a')
    assert (event['source'], event['reportingComponent'], event['reportingInstance']) == (source, 'me', host)


def test_an_event_with_an_action_has_a_series_from_its_second_occurrence_on():
    """The API refuses a series whose count is below 2."""
    correlator = Correlator('me', '')
    first, second = (correlator.take(replace(fact('x'), action='Binding'), 0, 'a')[1] for _ in range(2))
    assert 'series' not in first
    assert second['series'] == {'count': 2, 'lastObservedTime': '2026-01-02T03:04:05.000000Z'}


@pytest.mark.parametrize(('code', 'attempts'), [(400, 1), (422, 1), (429, 2), (500, 2)])
def test_a_refused_event_is_sent_again_only_if_the_server_was_busy_or_at_fault(code, attempts):
    world = World(1)
    create = AsyncMock(side_effect=[from_status(failure(code, '', 'refused')), None])

    async def record() -> None:
        recorder = EventRecorder(Mock(create=create), world.host('127.0.0.1').env, 'me')
        task = asyncio.ensure_future(recorder.run())
        recorder.event(POD, 'Normal', 'Why', 'x')
        await asyncio.sleep(60)
        await tasks.stop(task)

    world.run(record())
    assert create.await_count == attempts
