"""CronJobs in virtual time: a year across both changes of the clock, the three policies, missed times, history."""

import time
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcontrol.controllers.cronjob.plan import MISSED_MAX, SCHEDULED_AT, outcome, plan, with_active
from kcontrol.controllers.cronjob.schedule import BadSchedule, Schedule
from kcore.meta.objects import name_of
from kcore.meta.times import format_time, parse_time

BERLIN = 'Europe/Berlin'


def cron(schedule: str = '*/5 * * * *', created: str = '2026-01-01T00:00:00Z', **spec) -> dict:
    meta = {'name': 'tick', 'namespace': 'default', 'uid': 'tick', 'creationTimestamp': created}
    template = {'metadata': {'labels': {'a': 'b'}}, 'spec': {'template': {}}}
    return {'metadata': meta, 'spec': {'schedule': schedule, 'jobTemplate': template, **spec}}


def finished(job: dict, at: datetime, kind: str = 'Complete') -> dict:
    status = {'startTime': format_time(at), 'conditions': [{'type': kind, 'status': 'True'}]}
    if kind == 'Complete':
        status['completionTime'] = format_time(at)
    return {**job, 'status': status}


class World:
    """Drives the plan from one wake-up that it asks for to the next."""

    def __init__(self, made: dict, *, lasts: timedelta) -> None:
        self.cron = made
        self.jobs = {}
        self.lasts = lasts
        self.now = parse_time(made['metadata']['creationTimestamp'])
        self.started: list[datetime] = []
        self.most_running = 0

    def run(self, end: datetime) -> None:
        while self.now < end:
            wait = self.step()
            ends = [parse_time(j['at']) + self.lasts for j in self.jobs.values() if not outcome(j)]
            wake = self.now + timedelta(seconds=wait if wait is not None else 86400)
            self.now = min([wake, *(e for e in ends if e > self.now)])
            for name, job in [*self.jobs.items()]:
                if not outcome(job) and parse_time(job['at']) + self.lasts <= self.now:
                    self.jobs[name] = finished(job, self.now)

    def step(self) -> float | None:
        decided = plan(self.cron, [*self.jobs.values()], self.now)
        status = decided.status
        for job in [*decided.delete, *decided.stop]:
            del self.jobs[name_of(job)]
        if decided.create is not None:
            assert name_of(decided.create) not in self.jobs
            job = {**decided.create, 'at': format_time(self.now)}
            job['metadata'] |= {'uid': name_of(job)}
            self.jobs[name_of(job)] = job
            self.started.append(self.now.replace(microsecond=0))
            status = with_active(status, job)
        self.cron = {**self.cron, 'status': status}
        self.most_running = max(self.most_running, sum(not outcome(j) for j in self.jobs.values()))
        return decided.recheck_s


def test_a_daily_job_in_berlin_follows_both_daylight_saving_changes():
    world = World(cron('30 2 * * *', timeZone=BERLIN), lasts=timedelta(minutes=1))
    world.run(datetime(2027, 1, 1, tzinfo=UTC))
    local = [t.astimezone(ZoneInfo(BERLIN)) for t in world.started]
    assert {(t.hour, t.minute) for t in local} == {(2, 30)}
    days = [t.date().isoformat() for t in local]
    assert '2026-03-29' not in days, 'half past two does not exist that night'
    assert days.count('2026-10-25') == 2, 'and exists twice that night'
    assert len(days) == 365
    assert len(world.jobs) == 3, 'the history limit holds'


@pytest.mark.parametrize(
    ('policy', 'started', 'running'),
    [('Allow', 12, 3), ('Forbid', 4, 1), ('Replace', 12, 1)],
)
def test_the_concurrency_policy_decides_what_starts_when_jobs_outlast_the_interval(policy, started, running):
    world = World(cron(concurrencyPolicy=policy), lasts=timedelta(minutes=14))
    world.run(datetime(2026, 1, 1, 1, 0, 1, tzinfo=UTC))
    assert len(world.started) == started
    assert world.most_running == running


def test_only_the_last_of_many_missed_runs_is_started_and_a_warning_is_given():
    now = datetime(2026, 1, 2, 0, 1, tzinfo=UTC)
    step = plan(cron(), [], now)
    assert name_of(step.create) == f'tick-{int(datetime(2026, 1, 2, tzinfo=UTC).timestamp()) // 60}'
    assert [n[1] for n in step.notes] == ['TooManyMissedTimes']
    assert step.recheck_s == pytest.approx(240.1)
    few = plan(cron(startingDeadlineSeconds=600), [], now)
    assert few.create is not None
    assert few.notes == ()
    late = plan(cron('0 0 * * *', startingDeadlineSeconds=30), [], now)
    assert late.create is None, 'the deadline for starting has passed'


def test_suspension_bad_schedules_and_unknown_zones_start_no_job():
    now = datetime(2026, 1, 2, tzinfo=UTC)
    assert plan(cron(suspend=True), [], now).create is None
    for made, reason, text in (
        (cron('61 * * * *'), 'UnparseableSchedule', 'unparseable schedule: "61 * * * *" : '),
        (
            cron('* * *'),
            'UnparseableSchedule',
            'unparseable schedule: "* * *" : expected exactly 5 fields, found 3: [* * *]',
        ),
        (cron(timeZone='Mars/Base'), 'UnknownTimeZone', 'invalid timeZone: "Mars/Base": unknown time zone Mars/Base'),
    ):
        step = plan(made, [], now)
        assert (step.create, step.notes[0][1]) == (None, reason)
        assert step.notes[0][2].startswith(text)
    never = plan(cron('0 0 31 2 *', created='2026-01-01T00:00:00Z'), [], now)
    assert never.create is None


def test_history_limits_keep_the_newest_successful_and_failed_jobs(golden):
    at = datetime(2026, 1, 1, tzinfo=UTC)
    jobs = []
    for number in range(8):
        moment = at + timedelta(hours=number)
        meta = {'name': f'j{number}', 'namespace': 'default', 'uid': str(number)}
        jobs.append(finished({'metadata': meta}, moment, 'Failed' if number % 2 else 'Complete'))
    step = plan(cron('0 0 1 1 *', successfulJobsHistoryLimit=1, failedJobsHistoryLimit=2), jobs, at)
    assert [name_of(j) for j in step.delete] == ['j0', 'j2', 'j4', 'j1', 'j3']
    golden('cronjob-status', step.status)


@pytest.mark.parametrize('text', ['* * * *', 'a * * * *', '@often', '@every soon', '* * * * * *', '0 25 * * *'])
def test_a_schedule_that_cannot_be_read_is_refused(text):
    with pytest.raises(BadSchedule):
        Schedule(text)


def test_a_schedule_without_a_zone_runs_by_utc_in_any_zone_of_the_machine():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv('TZ', 'JST-9')
        time.tzset()
        step = plan(cron('0 12 * * *'), [], datetime(2026, 1, 1, 12, tzinfo=UTC))
    time.tzset()
    assert step.create['metadata']['annotations'][SCHEDULED_AT] == '2026-01-01T12:00:00Z'


def test_a_jobs_scheduled_time_is_shown_in_the_zone_of_the_schedule():
    now = datetime(2026, 7, 2, 0, 0, 1, tzinfo=UTC)
    made = plan(cron('0 2 * * *', created='2026-07-01T12:00:00Z', timeZone=BERLIN), [], now).create
    assert made['metadata']['annotations'][SCHEDULED_AT] == '2026-07-02T02:00:00+02:00'
    assert plan(cron('0 2 * * *', created='2026-07-01T12:00:00Z', timeZone=BERLIN), [made], now).create is None
    made = plan(cron('0 0 * * *', created='2026-07-01T12:00:00Z'), [], now).create
    assert made['metadata']['annotations'][SCHEDULED_AT] == '2026-07-02T00:00:00Z'


@settings(max_examples=40, deadline=None)
@given(
    st.sampled_from(
        ['*/7 * * * *', '30 1 * * *', '30 2 * * *', '0 */3 * * 1-5', '15 4 1,15 * *', '@hourly', '@every 7m']
    ),
    st.sampled_from(['UTC', BERLIN, 'America/New_York', 'Australia/Lord_Howe', 'Asia/Kolkata']),
    st.datetimes(datetime(2026, 3, 1), datetime(2026, 11, 10)),
    st.integers(1, 7 * 86400),
)
def test_the_last_and_missed_times_agree_with_listing_all_times(text, zone, start, span):
    schedule = Schedule(text, zone)
    begin = start.replace(tzinfo=UTC, microsecond=0)
    end = begin + timedelta(seconds=span)
    times = []
    for at in schedule.after(begin):
        if at > end:
            break
        times.append(at)
    assert times == sorted(set(times))
    assert schedule.last(begin, end) == (times[-1] if times else None)
    assert schedule.missed(begin, end, MISSED_MAX) == min(MISSED_MAX, len(times))


def test_the_schedule_goes_on_after_a_run_by_a_clock_that_was_years_ahead():
    world = World(cron() | {'status': {'lastScheduleTime': '2038-01-01T00:00:00Z'}}, lasts=timedelta(seconds=1))
    world.run(world.now + timedelta(minutes=11))
    assert [started.minute for started in world.started] == [5, 10]


def minute(number: float) -> datetime:
    return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=number)


def minutes_of_starts(world: World) -> list[int]:
    return [started.minute for started in world.started]


NO_HISTORY = {'successfulJobsHistoryLimit': 0}
FORBID = {'concurrencyPolicy': 'Forbid'}
REPLACE = {'concurrencyPolicy': 'Replace'}


@pytest.mark.parametrize(('spec', 'lasts_minutes', 'starts', 'kept'), [
    # A run that Forbid has held up is made up for, unless its deadline has passed.
    (FORBID, 7, [5, 12, 19, 26], 4),
    (FORBID | {'startingDeadlineSeconds': 150}, 7, [5, 12, 20, 27], 4),
    (FORBID | {'startingDeadlineSeconds': 60}, 7, [5, 15, 25], 3),
    # The history has no running Job, and a run does not start again because its Job has left the history.
    (FORBID | NO_HISTORY, 7, [5, 12, 19, 26], 1),
    (NO_HISTORY, 1, [5, 10, 15, 20, 25], 0),
    (NO_HISTORY, 12, [5, 10, 15, 20, 25], 2),
    # Replace stops only what runs.
    (REPLACE, 1, [5, 10, 15, 20, 25], 3),
    (REPLACE | {'startingDeadlineSeconds': 60}, 7, [5, 10, 15, 20, 25], 1),
], ids=str)  # fmt: skip
def test_a_concurrency_policy_together_with_a_deadline_or_a_history_limit(spec, lasts_minutes, starts, kept):
    world = World(cron(**spec), lasts=timedelta(minutes=lasts_minutes))
    world.run(minute(29))
    assert (minutes_of_starts(world), len(world.jobs)) == (starts, kept)


@pytest.mark.parametrize(('spec', 'starts', 'running'), [
    ({}, [5, 22], 2),
    (FORBID, [5], 1),
    (REPLACE, [5, 22], 1),
    ({'startingDeadlineSeconds': 180}, [5, 22], 2),
    (REPLACE | {'startingDeadlineSeconds': 60}, [5], 1),
], ids=str)  # fmt: skip
def test_a_suspension_stops_no_job_and_at_its_end_the_last_missed_run_follows_policy_and_deadline(
    spec, starts, running
):
    world = World(cron(**spec), lasts=timedelta(hours=1))
    for now, is_suspended in ((5, False), (10, True), (20, True), (22, False)):
        world.now = minute(now)
        world.cron['spec']['suspend'] = is_suspended
        world.step()
    assert (minutes_of_starts(world), len(world.jobs)) == (starts, running)


@pytest.mark.parametrize('spec', [FORBID, REPLACE], ids=str)
def test_a_job_that_was_started_by_hand_neither_holds_up_a_run_nor_is_replaced(spec):
    step = plan(cron(**spec), [{'metadata': {'name': 'by-hand', 'uid': 'by-hand'}}], minute(5))
    assert (bool(step.create), step.stop) == (True, ())
