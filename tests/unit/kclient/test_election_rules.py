"""The rules of an election in numbers, on virtual time. The default timing is Kubernetes': 15 s, 10 s and 2 s."""

import asyncio
from datetime import UTC, datetime
from itertools import pairwise

import pytest

from kclient.election import LeaderElector, Observer, Timing, claim
from kclient.errors import Deposed, failure, from_status
from kcore import tasks
from kcore.sim import World

TRIP_S = 1 / 64
"""How long a request takes. Sums of it have no rounding error."""
HANGS = 0
"""In place of a status code: the request gets no response."""


class Election:
    """The elector `me`, its work, and a server that has one Lease. Times are seconds since the start."""

    def __init__(self):
        self.world = World(1)
        self.now = self.world.clock.monotonic
        self.lease = None
        self.faults = {}
        """The status code with which each verb fails."""
        self.reads = []
        self.writes = []
        """The time and the holder of each write that was sent."""
        self.started = []
        self.stopped = []
        self.stop_s = 0
        self.me = LeaderElector(self, self.world.host('me').env, 'lock', 'default', 'me')

    def play(self, scenario):
        self.world.run(scenario())

    def start(self, lead=None, **options):
        return asyncio.ensure_future(self.me.run(lead or self.work, **options))

    async def work(self):
        self.started.append(self.now())
        try:
            await asyncio.Event().wait()
        finally:
            self.world.clock.advance(self.stop_s)
            self.stopped.append(self.now())

    async def at(self, second):
        await asyncio.sleep(second - self.now())

    def store(self, **spec):
        version = int(self.lease['metadata']['resourceVersion']) if self.lease else 0
        self.lease = {'metadata': {'name': 'lock', 'resourceVersion': str(version + 1)}, 'spec': spec}
        return self.lease

    @property
    def holder(self):
        return self.lease['spec']['holderIdentity']

    def lane(self, _):
        return self

    within = lane

    async def get(self, *_):
        self.reads.append(self.now())
        await self._travel('get')
        if self.lease is None:
            raise from_status(failure(404, 'NotFound', 'no lease'))
        return self.lease

    async def create(self, _, lease):
        self.writes.append((self.now(), lease['spec']['holderIdentity']))
        await self._travel('create')
        if self.lease is not None:
            raise from_status(failure(409, 'AlreadyExists', 'the lease exists'))
        return self.store(**lease['spec'])

    async def update(self, _, lease):
        self.writes.append((self.now(), lease['spec']['holderIdentity']))
        await self._travel('update')
        if lease['metadata'] != self.lease['metadata']:
            raise from_status(failure(409, 'Conflict', 'the lease has changed'))
        return self.store(**lease['spec'])

    async def _travel(self, verb):
        code = self.faults.get(verb)
        await asyncio.sleep(3600 if code == HANGS else TRIP_S)
        if code:
            raise from_status(failure(code, '', 'made to fail'))


@pytest.fixture
def e():
    return Election()


def about(*seconds):
    """These times, give or take a few requests."""
    return pytest.approx([*seconds], abs=8 * TRIP_S)


def pauses(times):
    return [later - earlier for earlier, later in pairwise(times)]


@pytest.mark.parametrize(
    ('refused', 'accepted', 'field'),
    [
        ((15, 10, 0), (15, 10, 0.01), 'retry_period_s'),
        ((15, 10, -1), (15, 10, 1), 'retry_period_s'),
        ((10, 10, 2), (10.1, 10, 2), 'lease_duration_s'),
        ((15, 6, 5), (15, 6.1, 5), 'renew_deadline_s'),
    ],
)
def test_a_timing_needs_a_positive_period_and_room_for_a_retry_and_a_margin(refused, accepted, field):
    Timing(*accepted)
    with pytest.raises(ValueError, match=f'^{field} must be'):
        Timing(*refused)


@pytest.mark.parametrize(('holders_s', 'waits_s'), [(None, 15), (5, 15), (15, 15), (40, 40)])
def test_a_candidate_waits_for_more_than_the_longer_of_the_holders_duration_and_its_own(holders_s, waits_s):
    lease = {
        'spec': {'holderIdentity': 'other', 'renewTime': '1999-01-01T00:00:00Z', 'leaseDurationSeconds': holders_s}
    }
    observer = Observer('me', Timing())
    observer.observe(lease, 100)
    assert not observer.may_take(lease, 100 + waits_s)
    assert observer.may_take(lease, 100.1 + waits_s)


@pytest.mark.parametrize('spec', [{}, {'holderIdentity': ''}, {'holderIdentity': None}, {'holderIdentity': 'me'}])
def test_a_lease_that_is_free_or_ours_may_be_taken_at_once(spec):
    observer = Observer('me', Timing())
    observer.observe({'spec': spec}, 100)
    assert observer.may_take({'spec': spec}, 100)


@pytest.mark.parametrize(
    ('change', 'has_expired'), [({}, True), ({'renewTime': 'later'}, False), ({'holderIdentity': 'third'}, False)]
)
def test_the_wait_begins_again_with_each_renewal_and_each_new_holder(change, has_expired):
    spec = {'holderIdentity': 'other', 'renewTime': 'early'}
    observer = Observer('me', Timing())
    observer.observe({'spec': spec}, 0)
    observer.observe({'spec': spec | change}, 10)
    assert observer.may_take({'spec': spec | change}, 20) == has_expired


@pytest.mark.parametrize(
    ('meta', 'spec', 'transitions', 'acquired'),
    [
        ({}, {}, 0, '2030-'),
        ({'resourceVersion': '1'}, {'holderIdentity': 'other', 'acquireTime': '1999-'}, 1, '2030-'),
        ({'resourceVersion': '1'}, {'holderIdentity': '', 'leaseTransitions': 4}, 5, '2030-'),
        ({'resourceVersion': '1'}, {'holderIdentity': 'me', 'leaseTransitions': 4, 'acquireTime': '1999-'}, 4, '1999-'),
    ],
)
def test_only_a_new_holder_sets_the_time_of_acquisition_and_counts_as_a_transition(meta, spec, transitions, acquired):
    claimed = claim({'metadata': meta, 'spec': spec}, 'me', Timing(), datetime(2030, 1, 1, tzinfo=UTC))['spec']
    assert claimed['leaseTransitions'] == transitions
    assert claimed['acquireTime'].startswith(acquired)
    assert claimed['renewTime'].startswith('2030-')


def test_a_leader_renews_with_one_write_every_2_s(e):
    @e.play
    async def _():
        assert (e.me.holder, e.me.leading) == ('', False)
        e.start()
        await e.at(7)
        assert [second for second, _ in e.writes] == about(0, 2, 4, 6)
        assert e.reads == [0]
        assert (e.me.holder, e.me.leading, e.me.transitions) == ('me', True, 1)


def test_another_timing_sets_the_duration_the_deadline_and_the_period(e):
    @e.play
    async def _():
        e.me = LeaderElector(e, e.world.host('me').env, 'lock', 'default', 'me', timing=Timing(60, 40, 8))
        e.start()
        await e.at(17)
        assert [second for second, _ in e.writes] == about(0, 8, 16)
        assert [e.lease['spec']['leaseDurationSeconds'], e.me.check()] == about(60, 39)


@pytest.mark.parametrize('fault', [500, 409, HANGS])
def test_a_term_ends_exactly_10_s_after_its_last_successful_renewal_began(e, fault):
    @e.play
    async def _():
        e.start()
        await e.at(3)
        e.faults['update'] = fault
        end = e.writes[-1][0] + 10
        await e.at(end - 0.25)
        assert (e.me.leading, e.me.check()) == (True, 0.25)
        e.world.clock.advance(0.25)  # no other task runs, as in a frozen process
        assert not e.me.leading
        with pytest.raises(Deposed, match='default/lock'):
            e.me.check()
        await e.at(30)
        assert (len(e.started), e.stopped) == (1, [end])
        assert {holder for _, holder in e.writes} == {'me'}, 'a lease that may be lost is not released'


@pytest.mark.parametrize('code', [403, 409, 500, 504])
@pytest.mark.parametrize('verb', ['get', 'create', 'update'])
def test_the_work_starts_only_after_a_claim_has_succeeded(e, verb, code):
    @e.play
    async def _():
        if verb == 'update':
            e.store(holderIdentity='')
        e.faults[verb] = code
        e.start()
        await e.at(10)
        assert (e.started, e.me.transitions) == ([], 0)
        e.faults.clear()
        await e.at(13)
        assert (len(e.started), e.me.transitions, e.holder) == (1, 1, 'me')


@pytest.mark.parametrize('exists', [False, True])
def test_a_candidate_that_another_overtakes_between_its_read_and_its_claim_does_not_lead(e, exists):
    @e.play
    async def _():
        if exists:
            e.store(holderIdentity='')
        e.start()
        await e.at(1.5 * TRIP_S)
        e.store(holderIdentity='other')
        await e.at(10)
        assert (len(e.writes), e.me.transitions, e.me.holder, e.holder) == (1, 0, 'other', 'other')


@pytest.mark.parametrize(('holders_s', 'latest_s'), [(15, 15.1), (40, 42.5)])
def test_a_candidate_asks_every_2_to_2_4_s_and_takes_a_lease_when_it_expires(e, holders_s, latest_s):
    @e.play
    async def _():
        e.store(holderIdentity='dead', leaseDurationSeconds=holders_s)
        e.start()
        await e.at(latest_s)
        assert holders_s < e.started[0]
        usual = [pause for pause in pauses(e.reads) if 2 <= pause <= 2.4 + TRIP_S]
        assert len(usual) >= len(e.reads) - 2, 'only the attempt at its own 15 s comes sooner'
        assert len(set(usual)) == len(usual), 'equal pauses would let candidates collide for ever'


def test_a_candidate_asks_sooner_only_until_the_server_has_first_responded(e):
    @e.play
    async def _():
        e.store(holderIdentity='other', leaseDurationSeconds=600)
        e.faults['get'] = 503
        e.start()
        await e.at(1)
        assert len(e.reads) >= 4
        e.faults.clear()
        await e.at(20)
        e.faults['get'] = 503
        e.reads.clear()
        await e.at(30)
        assert min(pauses(e.reads)) >= 2


def test_a_candidate_makes_no_further_attempt_while_it_may_not_compete(e):
    @e.play
    async def _():
        e.store(holderIdentity='dead')
        e.me.may_compete = lambda: e.now() > 30
        e.start()
        await e.at(30)
        assert (e.reads, e.writes) == ([0], [])
        await e.at(33)
        assert e.me.leading


def test_a_leader_stops_as_soon_as_it_reads_another_holder_and_leaves_the_lease_alone(e):
    @e.play
    async def _():
        e.start()
        await e.at(1)
        taken = e.store(holderIdentity='other')
        await e.at(15)
        assert e.stopped == about(4), 'the renewal at 2 s conflicts, and the next one begins with a read'
        assert (e.lease, e.me.leading, e.me.is_abstaining) == (taken, False, False)


@pytest.mark.parametrize('holder', ['me', ''])
def test_a_leader_keeps_its_term_through_an_edit_that_names_no_other_holder(e, holder):
    @e.play
    async def _():
        e.start()
        await e.at(1)
        e.store(holderIdentity=holder)
        e.faults['update'] = 500
        await e.at(7)
        e.faults.clear()
        await e.at(30)
        assert (len(e.started), e.stopped, e.holder) == (1, [], 'me')


@pytest.mark.parametrize(
    ('renewal', 'release', 'stop_s', 'holder', 'ends_at'),
    [
        pytest.param(None, None, 0, '', 3, id='it is held'),
        pytest.param(None, None, 8, '', 11, id='it is still held when the work has stopped'),
        pytest.param(None, None, 10, 'me', 13, id='its deadline passes while the work stops'),
        pytest.param(500, None, 0, 'me', 3, id='its version is unknown after a failed renewal'),
        pytest.param(None, 500, 0, 'me', 3, id='the release fails'),
        pytest.param(None, HANGS, 0, 'me', 5, id='the release hangs'),
    ],
)
def test_a_leader_that_shuts_down_tries_once_to_release_a_lease_that_it_certainly_holds(
    e, *, renewal, release, stop_s, holder, ends_at
):
    @e.play
    async def _():
        e.stop_s = stop_s
        e.faults['update'] = renewal
        running = e.start()
        await e.at(3)
        e.faults['update'] = release
        await tasks.stop(running)
        assert [e.now()] == about(ends_at)
        assert (e.holder, e.me.leading) == (holder, False)


@pytest.mark.parametrize('way', ['hindrance', 'refused write'])
def test_a_leader_that_steps_down_releases_the_lease_and_abstains_for_three_periods(e, way):
    async def lead():
        if way == 'refused write' and e.now() < 2:
            await e.at(2)
            raise Deposed('another lease is lost')
        await e.work()

    @e.play
    async def _():
        e.start(lead, step_down_reason=lambda: 'it is blind' if way == 'hindrance' and e.now() < 3 else '')
        await e.at(7.5)
        assert (e.holder, e.me.leading, e.me.is_abstaining) == ('', False, True)
        await e.at(8.5)
        assert (e.holder, e.me.leading, e.me.is_abstaining, e.me.transitions) == ('me', True, False, 2)


def test_a_hindered_leader_steps_down_only_after_a_renewal_with_which_it_can_release_the_lease(e):
    @e.play
    async def _():
        e.faults['update'] = 500
        e.start(step_down_reason=lambda: 'it is blind')
        await e.at(5)
        e.faults.clear()
        await e.at(7)
        assert e.stopped == about(6)
        assert e.holder == ''


def test_a_leader_that_was_frozen_beyond_its_deadline_campaigns_again_at_once(e):
    async def lead():
        if e.me.transitions == 1:
            e.world.clock.advance(11)
            e.me.check()
        await e.work()

    @e.play
    async def _():
        e.start(lead)
        await e.at(12)
        assert e.started == about(11)


def test_work_that_returns_ends_the_election_with_an_error_and_frees_the_lease(e):
    @e.play
    async def _():
        with pytest.raises(RuntimeError, match='the work under lease lock returned'):
            await asyncio.wait_for(e.start(lambda: asyncio.sleep(1)), 5)
        assert e.holder == ''


def test_a_lease_states_no_shorter_duration_than_its_holder_counts_on():
    claimed = claim({}, 'me', Timing(2.4, 2.3, 0.5), datetime(2026, 1, 1, tzinfo=UTC))
    assert claimed['spec']['leaseDurationSeconds'] == 3


def test_a_term_ends_when_the_lease_has_gone_back_and_the_next_one_begins_at_once(e):
    @e.play
    async def _():
        running = e.start()
        await e.at(3)
        imaged = e.lease
        await e.at(9)
        e.lease = imaged
        await e.at(14)
        assert (e.started, e.stopped) == (about(0, 12), about(12))
        await tasks.stop(running)


@pytest.mark.parametrize('imaged_holder', ['me', ''])
def test_a_lease_that_has_gone_back_is_not_taken_while_its_forgotten_holder_may_lead(imaged_holder):
    observer = Observer('me', Timing())
    observer.observe({'metadata': {'resourceVersion': '9'}, 'spec': {'holderIdentity': 'other'}}, 0)
    imaged = {'metadata': {'resourceVersion': '4'}, 'spec': {'holderIdentity': imaged_holder}}
    observer.observe(imaged, 2)
    assert [observer.may_take(imaged, now) for now in (2, 16, 17)] == [False, False, True]


def test_an_elector_that_is_cancelled_while_its_work_stops_at_the_deadline_ends_and_campaigns_no_more(e):
    async def lead():
        try:
            await e.work()
        finally:
            await asyncio.sleep(4)

    @e.play
    async def _():
        running = e.start(lead)
        await e.at(1)
        e.faults['update'] = 500
        await e.at(12)
        assert e.stopped == about(10)
        running.cancel()
        await asyncio.wait([running], timeout=1)
        assert running.cancelled()
