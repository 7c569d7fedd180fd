"""The finder's judgement of recorded runs: what is an alarm, what is masked, and which faults are planned."""

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import orjson
import pytest

from kcore.meta.objects import Obj
from kubeling.finder import FaultKind, Severity, Trial, Verdict
from kubeling.finder.cases import load
from kubeling.finder.judging.baseline import Baseline
from kubeling.finder.judging.comparison import compare
from kubeling.finder.judging.findings import Alarm, finding_of, grouped
from kubeling.finder.judging.health import behind
from kubeling.finder.judging.names import Names, learn_names
from kubeling.finder.judging.panics import panic_in
from kubeling.finder.judging.plan import named_writes, plan_faults
from kubeling.finder.judging.records import Event, Key, Record
from kubeling.finder.judging.undisturbed import effects_of
from kubeling.finder.judging.verdicts import OUT_OF_TIME, obstacle_of, verdict_of
from kubeling.finder.model import Course, RunPlan, Step, Variation
from kubeling.finder.running.objects import Tracker
from kubeling.finder.running.trials import Outcome
from kubeling.finder.tally import Tally
from kubeling.testing import Write
from tests.support.finder_records import EMPTY, effects, run, run_after_step, secret, site

STEP = Step('create', ())
CLAIM = 'persistentvolumeclaims/data-0'


def test_differences_of_the_state_come_worst_first() -> None:
    assert effects(run('services/b', site(phase='New')), run('services/a', site(phase='Ready'))) == [
        'stuck: services/a is missing',
        'wrong state: status.phase of sites/web is New instead of Ready',
        'leak: services/b is left behind',
    ]


def test_a_claim_that_is_replaced_is_lost_data_although_the_state_is_equal() -> None:
    before = run(CLAIM)
    found = effects(run(f'-{CLAIM}', CLAIM, after=before), run(after=before))
    assert found == [f'lost data: {CLAIM} is deleted while it is still wanted']


def test_a_random_password_is_masked_when_it_is_made_but_not_when_it_is_replaced() -> None:
    made = [run(secret(password)) for password in ('first', 'second')]
    assert effects(run(secret('third')), *made) == []
    replaced = run(secret('third'), after=made[0])
    kept = [run(after=record) for record in made]
    assert effects(replaced, *kept) == ['lost data: data.password of secrets/db is replaced']
    assert 'third' not in repr(replaced)


def test_a_certificate_that_each_start_renews_is_not_lost() -> None:
    started = run(secret('first'))
    baseline = Baseline((STEP,), ((run(after=started),),), Names(), start_keys=frozenset({started.events[0].key}))
    assert effects(run(secret('second'), after=started), *baseline.controls(RunPlan(0, (0,)))) == []


def test_a_random_field_must_still_be_set() -> None:
    found = effects(run(site()), run(site(token='a')), run(site(token='b')))
    assert found == ['wrong state: status.token of sites/web is unset instead of a']


@pytest.mark.parametrize(
    ('one', 'other'),
    [
        ({'at': 'since 2026-01-01T00:00:00Z'}, {'at': 'since 2026-01-02T10:00:00.5Z'}),
        ({'host': '127.64.0.9 on node-1'}, {'host': '127.64.1.2 on node-3'}),
        ({'host': '238.64.0.9'}, {'host': '238.64.1.2'}),
        ({'observedGeneration': 1}, {'observedGeneration': 4}),
        ({'members': [{'name': 'a'}, {'name': 'b'}]}, {'members': [{'name': 'b'}, {'name': 'a'}]}),
        ({'ready': 0}, {}),
    ],
)
def test_accidents_are_no_difference(one: Obj, other: Obj) -> None:
    assert effects(run(site(**one)), run(site(**other))) == []


def test_a_past_error_among_the_conditions_is_a_note_but_a_false_condition_is_not() -> None:
    ready = {'type': 'Ready', 'status': 'True'}
    control = run(site(conditions=[ready]))
    history = run(site(conditions=[ready, {'type': 'Error', 'status': 'True'}, ready]))
    assert {text.partition(':')[0] for text in effects(history, control)} == {'note'}
    found = effects(run(site(conditions=[ready | {'status': 'False'}])), control)
    assert found == ['wrong state: status.conditions[Ready].status of sites/web is False instead of True']


def test_random_names_are_learned_and_their_objects_counted() -> None:
    controls = [run('pods/web-proxy', f'pods/web-{suffix}') for suffix in ('1f3a9', 'c07be')]
    assert effects(run('pods/web-proxy', 'pods/web-77d21'), *controls) == []
    twice = run('pods/web-proxy', 'pods/web-77d21', 'pods/web-90aa1')
    assert effects(twice, *controls) == ['leak: pods/web-* exists 2 times instead of 1']
    names = [str(name) for name, _ in named_writes(controls[0], learn_names(controls))]
    assert names == ['create pods/web-proxy', 'create pods/web-* (no. 2)']  # the rule's pattern matches both


def test_a_difference_from_before_the_run_is_not_due_to_its_fault() -> None:
    ours = run(site(color='red', size=2), after=run(site(color='red')))
    assert effects(ours, run(site(color='blue', size=2), after=run(site(color='blue')))) == []


@pytest.mark.parametrize(
    ('kind', 'child', 'severity'),
    [(FaultKind.PAST, 'pods/a', 'note'), (FaultKind.CRASH, 'pods/a', 'churn'), (FaultKind.CRASH, 'secrets/a', 'note')],
)
def test_a_passing_child_counts_if_it_runs_and_the_cache_was_current(
    kind: FaultKind, child: str, severity: str
) -> None:
    found = effects(run(child, f'-{child}'), EMPTY, kind=kind)
    assert found == [f'{severity}: {child} is created 1 time instead of 0']


def test_the_plan_begins_with_a_crash_in_each_step_and_puts_repeats_off() -> None:
    created = run('services/a', 'services/b')
    baseline = Baseline((STEP,) * 3, ((created, run('-services/a', after=created), run('services/a')),), Names())
    assert [(plan.start, plan.fault and plan.fault.text) for plan in plan_faults(baseline, (), [FaultKind.CRASH])] == [
        (0, 'a crash after create services/a'),
        (1, 'a crash after delete services/a'),
        (0, 'a crash after create services/b'),
        (2, 'a crash after create services/a'),
    ]


def test_alarms_share_a_finding_until_a_run_without_the_fault_shows_their_effect() -> None:
    control = run('services/a', 'services/b', 'services/c')
    baseline = Baseline((STEP,), ((control,),), Names())
    tally = Tally(baseline, plan_faults(baseline, (), [FaultKind.CRASH]))
    *jobs, last = tally.jobs()
    faulted = run('services/a', 'services/b')
    ids = frozenset(effect.id for effect in compare(faulted, [control], Names()))
    for job in jobs:
        tally.add(job, Outcome(tally.trials[job.number], faulted, confirmed=ids))
    (finding,) = (finding_of(group, Names()) for group in grouped(tally.alarms, Names()))
    assert finding.id == 'missing-services-549f16'  # files of accepted findings keep it
    assert (finding.severity, len(finding.trials)) == (Severity.STUCK, 2)
    assert finding.first_difference == 'Only the undisturbed run has: create services/c'
    tally.add(last, Outcome(tally.trials[last.number], controls=[faulted]))
    assert tally.alarms == []


@pytest.mark.parametrize(
    ('record', 'verdict'),
    [
        (EMPTY, Verdict.NO_PROGRESS),
        (replace(run('services/a'), forbidden=('create secrets',)), Verdict.LACKS_RIGHT),
        (replace(run('services/a'), forbidden=('get nodes', 'create events')), None),
        (replace(run('services/a'), dials=((1, 'a'), (20, 'a'))), Verdict.STUCK_ON_APPLICATION),
        (replace(run('services/a'), dials=((1, 'a'),)), None),
    ],
)
def test_an_operator_that_is_held_back_gets_its_verdict(record: Record, verdict: Verdict | None) -> None:
    optional = ('create validatingwebhookconfigurations',) if record.writes else ()
    obstacle = obstacle_of(replace(EMPTY, forbidden=optional), [STEP], [record])
    assert (obstacle.verdict if obstacle else None) == verdict


@pytest.mark.parametrize(('asks_later', 'verdict'), [(0, None), (1, Verdict.LACKS_RIGHT)])
def test_a_right_is_optional_if_the_operator_works_and_stops_asking(asks_later: int, verdict: Verdict | None) -> None:
    request = ('list customresourcedefinitions',)
    records = [replace(run('services/a'), forbidden=request * count) for count in (2, asks_later)]
    obstacle = obstacle_of(replace(EMPTY, forbidden=request * 7), [STEP] * 2, records)
    assert (obstacle.verdict if obstacle else None) == verdict


def test_an_operator_that_reacts_only_to_the_first_step_made_no_progress() -> None:
    created = replace(EMPTY, events=(Event(0, 'scenario', '', change='create'), *run('services/a').events))
    deleted = replace(EMPTY, events=(Event(0, 'scenario', '', change='delete'),))
    changed = replace(EMPTY, events=(Event(0, 'scenario', '', change='update', paths=('spec.size',)),))
    assert obstacle_of(EMPTY, [STEP] * 2, [created, deleted]) is None
    obstacle = obstacle_of(EMPTY, [STEP] * 3, [created, changed, deleted])
    assert obstacle is not None
    assert obstacle.verdict == Verdict.NO_PROGRESS


def test_a_search_that_tested_little_does_not_pass() -> None:
    passed = Trial(FaultKind.CRASH, '', '', 'passed')
    untried = replace(passed, outcome='not tried')
    assert verdict_of((), [passed, untried], interrupted=False)[0] == Verdict.PASSED
    assert verdict_of((), [passed], interrupted=True)[0] == Verdict.INCOMPLETE
    late = replace(untried, detail=OUT_OF_TIME)
    assert verdict_of((), [passed], [passed, late, late], interrupted=False)[0] == Verdict.INCOMPLETE
    failed = replace(passed, outcome='error')
    for trials in ([], [replace(passed, outcome='not reached')], [passed, failed], [passed, untried, untried]):
        assert verdict_of((), trials, interrupted=False)[0] == Verdict.INCOMPLETE


def test_a_finding_does_not_make_a_search_complete() -> None:
    found = [Mock(severity=Severity.LOST_DATA)]
    alarm = Trial(FaultKind.CRASH, '', '', 'alarm')
    untried = replace(alarm, outcome='not tried')
    doubt = replace(alarm, outcome='unconfirmed', detail=Severity.LOST_DATA)
    assert verdict_of(found, [alarm, untried], interrupted=False) == (Verdict.FINDINGS, '')
    assert verdict_of(found, [], [alarm], interrupted=False) == (Verdict.FINDINGS, '')
    for trials in ([untried], [alarm, untried, untried], [alarm, doubt]):
        assert verdict_of(found, trials, [alarm], interrupted=False)[0] == Verdict.INCOMPLETE


@pytest.mark.parametrize('hashes', [('6d4b8f7c9', '57fd96bcc'), ('d62c', 'fed5')])
def test_one_effect_on_two_samples_is_one_finding_that_keeps_both_ids(hashes) -> None:
    names = Names(samples=(Key('sites', 'default', 'shop'), Key('sites', 'default', 'web')))
    alarms = []
    for leaked in (f'configmaps/web-{hashes[0]}', f'configmaps/shop-{hashes[1]}', 'configmaps/shop-settings'):
        found = tuple(compare(run(leaked), [EMPTY], names))
        alarms.append(Alarm(RunPlan(0, ()), Trial(None, '', '', 'alarm'), run(leaked), (EMPTY,), found))
    both, other = (finding_of(group, names) for group in grouped(alarms, names))
    assert [both.id, *both.aliases, other.id] == [alarm.effects[0].id for alarm in alarms]


def test_a_leak_leads_before_a_condition_that_is_unset_instead_of_false() -> None:
    control = run(site(conditions=[{'type': 'Progressing', 'status': 'False'}]))
    assert effects(run(site(), 'services/a'), control)[0] == 'leak: services/a is left behind'


def test_a_sample_may_wait_for_one_that_is_created_after_it() -> None:
    created = replace(EMPTY, events=(Event(0, 'scenario', '', change='create', uid='a'),))
    waiting = replace(created, flaws=(behind(Key('sites', 'default', 'web')),))
    assert effects_of([waiting, created], 0, Names()) == []
    assert effects_of([waiting, waiting], 0, Names()) == list(waiting.flaws)


def test_warnings_and_children_that_outlive_their_sample_are_notes() -> None:
    made = run(site(), 'secrets/copy')
    made = replace(made, events=(replace(made.events[0], actor='scenario'), made.events[1]))
    deleted = replace(run('-sites/web', after=made), warnings=('unknown field "a"',))
    assert list(map(str, effects_of([made, deleted], 1, Names()))) == [
        'note: the API server warns: unknown field "a"',
        'note: secrets/copy outlives sites/web',
    ]


@pytest.mark.parametrize(
    ('output', 'text'),
    [
        ('panic: nil map\n\ngoroutine 1:\nmain.f()\n\t/src/op/main.go:12 +0x1', 'at main.go:12: nil map'),
        (
            r'{"msg":"Observed a panic","panic":"nil map","stacktrace":"a/hook.go:1\nruntime/panic.go:2\nop/b.go:3"}',
            'at b.go:3: nil map',
        ),
        ('  File "/src/op.py", line 7, in f\nKeyError: 1', 'at op.py:7: KeyError: 1'),
        ('TypeError: no function\n    at f (/src/op.js:3:9)', 'at op.js:3: TypeError: no function'),
        ('  File "/src/op.py", line 7, in f\nKeyError: 1\n\nDuring handling of the above exception', None),
        ('  File "/src/op.py", line 7, in f\nApiException: (409)', None),
        ('starting with recover-panic: true', None),
    ],
)
def test_a_panic_is_told_from_an_error(output: str, text: str | None) -> None:
    panic = panic_in(output.splitlines())
    assert (panic and panic.text.removeprefix('the operator panics ')) == text


@pytest.mark.parametrize(
    ('written', 'is_routine', 'observed'),
    [({'observedGeneration': 2}, False, 'current'), ({'seen': '2026-01-02T00:00:00Z'}, True, 'behind')],
)
def test_a_write_of_masked_fields_gets_faults_unless_it_is_a_heartbeat(
    written: Obj, is_routine: bool, observed: str
) -> None:
    status = {'observedGeneration': 1, 'seen': '2026-01-01T00:00:00Z'}
    metadata = {'uid': 'a', 'generation': 2}
    write = Write(datetime(2026, 1, 2, tzinfo=UTC), 'update', 'sites', 'default', 'web', 1)
    write._before = orjson.dumps({'metadata': metadata, 'status': status})
    write._after = orjson.dumps({'metadata': metadata, 'status': status | written})
    tracker = Tracker({})
    event = tracker.follow(write, 'operator')
    assert (event and event.is_routine, tracker.state['a'].observed) == (is_routine, observed)


def test_the_api_servers_claims_of_addresses_are_no_objects() -> None:
    write = Write(datetime(2026, 1, 2, tzinfo=UTC), 'create', 'ranges', 'serviceips', '127.96.0.7', 1)
    write._after = orjson.dumps({'metadata': {'name': '127.96.0.7'}})
    tracker = Tracker({})
    assert (tracker.follow(write, 'scenario'), tracker.state) == (None, {})


@pytest.mark.parametrize(('folder', 'place'), [('/src', 'main.py:7'), ('/usr/lib/python3.11/own', 'dicts.py:121')])
def test_the_place_of_a_python_panic_is_outside_the_libraries_if_possible(folder: str, place: str) -> None:
    own = f'  File "{folder}/main.py", line 7, in create'
    library = '  File "/usr/lib/python3.11/site-packages/kopf/dicts.py", line 121, in resolve'
    assert f'panics at {place}:' in str(panic_in([own, library, "KeyError: 'value'"]))


def test_a_finding_of_the_first_format_is_read(tmp_path: Path) -> None:
    item = {'key': ['services', 'default', 'a'], 'creator': 'operator', 'fields': {}, 'owners': [], 'held_by': []}
    event = {'time_s': 0, 'actor': 'operator', 'text': '', 'key': item['key'], 'change': 'create', 'uid': 'a'}
    claim = {'key': ['ranges', 'serviceips', '127.96.0.7'], 'uid': ''}
    installation = {'objects': [], 'namespace': 'default', 'workload': None}
    stored = {
        'version': 1,
        'id': 'a',
        'setup': {'command': ['true'], 'installation': installation, 'namespace': 'default', 'pods': {}},
        'steps': [],
        'names': {'patterns': [], 'stable': []},
        'plan': {'start': 0, 'steps': [0]},
        'controls': [{'before': {}, 'after': {'a': item, '': item | claim}, 'events': [event, event | claim]}],
    }
    (tmp_path / 'a.json').write_bytes(orjson.dumps(stored))
    assert effects(EMPTY, *load(tmp_path, 'a').controls) == ['stuck: services/a is missing']


def test_a_variation_of_the_second_format_is_read(tmp_path: Path) -> None:
    installation = {'objects': [], 'namespace': 'default', 'workload': None}
    stored = {
        'version': 2,
        'id': 'a',
        'setup': {'command': ['true'], 'installation': installation, 'namespace': 'default', 'pods': {}},
        'steps': [],
        'names': {},
        'plan': {'start': 0, 'steps': []},
        'controls': [],
        'variation': {'kind': 'field', 'title': 'b', 'course': {'start': 1, 'steps': []}, 'is_guess': True},
    }
    (tmp_path / 'a.json').write_bytes(orjson.dumps(stored))
    assert load(tmp_path, 'a').variation == Variation('field', 'b', Course(1, ()), is_guess=True)


def test_a_step_may_delete_another_pod_than_in_the_controls_but_the_operator_may_not() -> None:
    pods = run('pods/db-0', 'pods/db-1')
    control = run_after_step('-pods/db-0', 'pods/db-0', after=pods)
    other = run('-pods/db-1', 'pods/db-1', after=pods)
    assert effects(run_after_step('-pods/db-1', 'pods/db-1', after=pods), control) == []
    assert effects(other, control) == ['churn: pods/db-1 is deleted while it is still wanted']
    assert effects(run_after_step('-pods/db-1', after=pods), control) == ['stuck: pods/db-1 is missing']


@pytest.mark.parametrize(
    'stamp',
    [
        'E0101 00:0N:19.43N   1399N set.go:438]',
        '"ts":176722560N.5',
        'in N.5ms, 738f727N-937f-49d4-9b05-2d04253749f2',
    ],
)
def test_the_log_of_a_finding_has_the_distinct_lines_of_its_step(stamp: str) -> None:
    lines = [f'{stamp.replace("N", str(number))} cannot create db-{number // 3}' for number in range(4)]
    record = replace(run_after_step(site(), 'pods/a'), log=((-3, 'starting'), *enumerate(lines)))
    alarm = Alarm(RunPlan(0, ()), Trial(None, '', '', 'alarm'), record, (), (behind(Key('sites', 'default', 'web')),))
    assert finding_of([alarm], Names()).log == (lines[0], lines[3])


def test_the_log_after_a_restart_lacks_what_each_start_prints() -> None:
    start = replace(EMPTY, log=((0, '00:00:01 caches are synced'),))
    record = replace(run('pods/a'), log=((0, '00:13:54 caches are synced'), (0, '00:13:55 a conflict')))
    found = tuple(compare(record, [EMPTY], Names()))
    alarm = Alarm(RunPlan(0, ()), Trial(None, '', '', 'alarm'), record, (EMPTY,), found)
    assert finding_of([alarm], Names(), start).log == ('00:13:55 a conflict',)


def test_a_note_does_not_fail_a_search() -> None:
    passed = Trial(FaultKind.CRASH, '', '', 'passed')
    assert verdict_of([Mock(severity=Severity.NOTE)], [passed], interrupted=False) == (Verdict.PASSED, '')


@pytest.mark.parametrize(
    ('faults', 'variations'),
    [(['not reached', 'not tried'], []), (['not reached'], ['passed']), ([], ['refused', 'no effect'])],
)
def test_a_search_in_which_nothing_took_effect_is_incomplete(faults, variations) -> None:
    trials = ([Trial(None, '', '', outcome) for outcome in outcomes] for outcomes in (faults, variations))
    assert verdict_of((), *trials, interrupted=False) == (Verdict.INCOMPLETE, 'No fault was reached.')
