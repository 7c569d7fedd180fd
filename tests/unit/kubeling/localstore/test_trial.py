"""The course of `kctl chaos etcd`, in virtual time. Its store and its command are scripted."""

import asyncio
import math
from dataclasses import replace
from types import SimpleNamespace

import pytest

from kcore.env import Env
from kcore.sim import World
from kstore.errors import StoreError
from kubeling.chaos.deck import NoSuchFault
from kubeling.localstore import trial as trial_module
from kubeling.localstore.linear import NotLinearizable
from kubeling.localstore.store import NoCalls
from kubeling.localstore.trial import NO_CALLS, Trial, TrialOptions, environment_of

ENDPOINTS = [('127.0.0.1', 1), ('127.0.0.1', 2)]


class Script:
    """A store that notes its faults, and a command that runs for some time."""

    endpoints = ENDPOINTS
    etcd_endpoints = ()

    def __init__(self, seconds, code=0, verdict=5):
        self.seconds = seconds
        self.code = code
        self.verdict = verdict
        self.steps = []
        self.ends_at = math.inf

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        pass

    def __getattr__(self, verb):
        async def note(*who, **options):
            self.steps.append((verb, *who, *filter(None, options.values())))

        return note

    async def leader(self):
        return 2

    async def check(self):
        if isinstance(self.verdict, Exception):
            raise self.verdict
        return self.verdict

    async def spawn(self, *_, **__):
        self.steps.append(('command',))
        self.ends_at = asyncio.get_running_loop().time() + self.seconds
        return SimpleNamespace(wait=self._wait, signal=lambda _: None)

    async def _wait(self):
        if (left_s := self.ends_at - asyncio.get_running_loop().time()) > 1e-6:
            await asyncio.sleep(left_s)
        return self.code


@pytest.fixture
def judged(monkeypatch):
    async def judged(script, *, seed=1, seconds=None, only=''):
        monkeypatch.setattr(trial_module, 'LocalStore', lambda _: script)
        env = replace(Env.real(), processes=script, clock=SimpleNamespace(monotonic=asyncio.get_running_loop().time))
        trial = Trial(TrialOptions(seed=seed, seconds=seconds, only=only, command=['program'], picture=None), env)
        monkeypatch.setattr(trial.program, 'heed_signals', lambda: None)
        report = await trial.judged()
        return report, trial.program.exit_code(is_clean=report.is_clean)

    return lambda script, **options: World(1).run(judged(script, **options))


def test_a_seed_repeats_the_faults_and_a_long_run_has_each_case(judged):
    first, again, other = scripts = [Script(200) for _ in range(3)]
    reports = [judged(script, seed=seed) for script, seed in zip(scripts, (1, 1, 2), strict=True)]
    assert first.steps == again.steps != other.steps
    report, code = reports[0]
    assert (code, report.work, len(report.struck), report.notes) == (0, {'calls checked': 5}, 15, {})
    assert {('cut', 'store-2', 'clients', 'out'), ('freeze', 'store-2'), ('kill', 'store-3')} <= set(first.steps)
    assert ('slow', 'store-2', 'both', 0.3) in first.steps


@pytest.mark.parametrize(
    ('only', 'steps'),
    [
        ('kill store', [('kill', 'store-2'), ('command',), ('heal',)]),
        ('kill all', [('command',), ('heal',)]),
    ],
)
def test_the_command_starts_under_the_first_fault_unless_that_leaves_it_no_member(judged, only, steps):
    script = Script(0.1)
    judged(script, only=only)
    assert script.steps == steps


def test_a_short_run_names_the_cases_that_it_has_not_reached(judged):
    report, _ = judged(Script(0.1), only='kill')
    assert {*report.struck, *report.notes['not tried'].split(', ')} == {'kill all', 'kill on slow disks', 'kill store'}
    assert not any(case in report.notes['not tried'] for case in report.struck)


def test_the_second_fault_of_a_case_hits_a_follower(judged):
    script = Script(60)
    judged(script, only='cut program from one')
    assert [step[1] for step in script.steps if step[0] == 'cut'][:3] == ['store-2', 'store-3', 'store-2']


@pytest.mark.parametrize('only', ['kill store', 'kill all'])
def test_after_its_time_a_run_begins_no_fault_and_waits_for_the_command(judged, only):
    report, code = judged(Script(100, code=-9), seconds=0.001, only=only)
    assert (report.struck, code) == ({only: 1}, 137)
    [problem] = report.problems
    assert problem.startswith(f'the command failed with exit code 137 after "{only}: store-2 (leader) is killed')


@pytest.mark.parametrize(
    ('verdict', 'problem'),
    [
        (NotLinearizable('a stale read'), 'the store is at fault, not the command: a stale read'),
        (NoCalls(), NO_CALLS),
        (StoreError('too many orders'), 'too many orders'),
    ],
    ids=['wrong', 'empty', 'undecided'],
)
def test_a_history_that_does_not_pass_fails_the_run_of_a_content_command(judged, verdict, problem):
    report, code = judged(Script(1, verdict=verdict))
    assert (report.problems, code) == ([problem], 1)


def test_an_unknown_fault_is_refused_before_anything_starts(judged):
    script = Script(1)
    with pytest.raises(NoSuchFault, match='cut program from all'):
        judged(script, only='flood')
    assert script.steps == []


def test_the_command_gets_the_addresses_and_none_of_the_users_own_settings_for_etcdctl():
    given = {'ETCDCTL_ENDPOINTS': 'own:2379', 'ETCDCTL_CACERT': 'ca.crt', 'ETCDCTL_API': '3', 'NO_PROXY': '.test'}
    assert environment_of(ENDPOINTS, given) == {
        'ETCDCTL_API': '3',
        'ETCDCTL_ENDPOINTS': 'http://127.0.0.1:1,http://127.0.0.1:2',
        'ETCD_ENDPOINTS': 'http://127.0.0.1:1,http://127.0.0.1:2',
        'ETCD_HOSTS': '127.0.0.1:1,127.0.0.1:2',
        'NO_PROXY': '.test,127.0.0.1',
        'no_proxy': '.test,127.0.0.1',
    }


def test_a_star_that_exempts_all_hosts_from_the_proxy_stays_alone():
    assert environment_of(ENDPOINTS, {'no_proxy': '*'})['no_proxy'] == '*'
