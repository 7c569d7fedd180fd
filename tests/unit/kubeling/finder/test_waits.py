"""An unready pod excuses a difference only if the operator may wait for it, and then it blocks the search."""

from dataclasses import replace

import pytest

from kubeling.finder import Severity
from kubeling.finder.judging.comparison import may_heal, unsteady
from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import IN_USE, Effect, Item, Key, Record, Stall
from kubeling.finder.judging.variations import Judgement, Played, judge
from kubeling.finder.judging.waits import lasting_stalls
from kubeling.finder.model import Course, Variation
from tests.support.finder_records import EMPTY, effects, run, run_after_step, site

FLAG = Variation('field', 'a change', Course(0, ()))
GUESS = replace(FLAG, is_guess=True)
USUAL = run_after_step(site(), 'configmaps/web')
LAMP = 'services/lamp'
CHANGED = run_after_step(site(), 'configmaps/web', LAMP)
PENDING = 'pods/db is Pending. To accept this, pass --pods ready=false.'
UNSTARTABLE = Effect(Severity.WRONG_STATE, 'unstartable', 'it lacks a Secret', Key('pods', 'default', 'db'))


def stalled(record: Record, name: str = 'db', *, since_before: bool = False) -> Record:
    """A record with a pod that cannot start."""
    key = Key('pods', 'default', name)
    pod = {name: Item(key, 'cluster', {}, is_unready=True)}
    before = record.before | pod if since_before else record.before
    return replace(record, before=before, after=record.after | pod, stalls=(Stall(key, f'{key} is Pending.'),))


def step(*writes: str, after: Record) -> Record:
    return replace(run_after_step(site(), *writes, after=after), stalls=after.stalls)


def judged(usual: Record, fresh: Record, *records: Record, variation: Variation = FLAG, **options: bool) -> Judgement:
    return judge(variation, [usual] * 2, [Played((fresh,))], Played(records), **options)


def shown(judgement: Judgement) -> str:
    """The blocker, or else the rule or the outcome."""
    is_masked = judgement.outcome == 'not compared'
    return judgement.blocker or (judgement.detail.partition(':')[0] if is_masked else judgement.outcome)


@pytest.mark.parametrize(('is_installed', 'expected'), [(True, 'alarm'), (False, PENDING)])
def test_only_a_pod_of_a_sample_excuses_an_ignored_change(is_installed: bool, expected: str) -> None:
    usual = stalled(USUAL, since_before=is_installed)
    assert shown(judged(usual, stalled(CHANGED), step(after=usual))) == expected


@pytest.mark.parametrize(('is_installed', 'expected'), [(True, 'passed'), (False, PENDING)])
def test_only_a_pod_of_a_sample_blocks_the_variations_of_pods(is_installed: bool, expected: str) -> None:
    usual = stalled(USUAL, since_before=is_installed)
    assert shown(judge(replace(FLAG, kind='pod'), [usual] * 2, [], Played((step(after=usual),)))) == expected


@pytest.mark.parametrize(('writes', 'expected'), [([LAMP], 'alarm'), ([LAMP, 'statefulsets.apps/db'], PENDING)])
def test_a_pod_that_did_not_hold_up_a_change_holds_up_its_undoing_only_in_a_rollout(writes, expected: str) -> None:
    usual = stalled(run_after_step(site(), 'configmaps/web', 'statefulsets.apps/db'))
    there = step(*writes, after=usual)
    assert shown(judged(usual, stalled(run(*writes, after=usual)), there, step(after=there))) == expected


@pytest.mark.parametrize(('variation', 'expected'), [(FLAG, PENDING), (GUESS, 'invalid')])
def test_a_pod_that_comes_with_the_change_blocks_unless_the_value_is_invented(variation, expected: str) -> None:
    there = stalled(step(LAMP, after=USUAL))
    assert shown(judged(USUAL, stalled(CHANGED), there, step(after=there), variation=variation)) == expected


def test_the_unready_pod_of_a_new_object_does_not_excuse_an_ignored_undoing() -> None:
    there = step('deployments.apps/lamp', after=USUAL)
    assert shown(judged(USUAL, stalled(there), there, step(after=there))) == 'alarm'


def test_a_blocked_undoing_is_not_lost_behind_a_masked_change() -> None:
    there = step(LAMP, 'secrets/kept', after=USUAL)
    assert shown(judged(USUAL, CHANGED, there)) == 'retained'
    assert shown(judged(USUAL, CHANGED, there, stalled(step(after=there)))) == PENDING


def test_a_pod_that_lacks_an_object_only_after_the_change_is_no_excuse_but_the_bug() -> None:
    there = replace(stalled(step(LAMP, after=USUAL)), flaws=(UNSTARTABLE,))
    assert shown(judged(USUAL, CHANGED, there)) == 'alarm'


@pytest.mark.parametrize(('variation', 'expected'), [(FLAG, PENDING), (GUESS, 'invalid')])
def test_a_new_object_whose_pod_lacks_an_object_blocks_unless_the_value_is_invented(variation, expected: str) -> None:
    fresh = replace(stalled(CHANGED), flaws=(UNSTARTABLE,))
    assert shown(judged(USUAL, fresh, step(after=USUAL), variation=variation)) == expected


@pytest.mark.parametrize(('accepts', 'expected'), [(False, 'keeps trying to reach db:80'), (True, 'unready')])
def test_the_application_blocks_a_variation_unless_the_user_accepts_that(accepts: bool, expected: str) -> None:
    there = replace(step(after=USUAL), dials=((100.0, 'db:80'),))
    assert expected in shown(judged(USUAL, CHANGED, there, accepts_unready=accepts))


@pytest.mark.parametrize(
    ('variation', 'refused', 'expected'),
    [
        (FLAG, 'create services', 'may not create services'),
        (GUESS, 'create services', 'invalid'),
        (FLAG, 'create events', 'alarm'),
    ],
)
def test_a_missing_right_blocks_a_variation_that_needs_it(variation, refused: str, expected: str) -> None:
    fresh = replace(CHANGED, forbidden=(refused,))
    assert expected in shown(judged(USUAL, fresh, step(after=USUAL), variation=variation))


def test_a_change_that_is_declined_for_lack_of_a_right_is_blocked() -> None:
    there = replace(run_after_step(site(message='forbidden'), after=USUAL), forbidden=('update services',))
    assert 'may not update services' in shown(judged(USUAL, CHANGED, there))


@pytest.mark.parametrize(('variation', 'expected'), [(FLAG, 'Writes never end, such as'), (GUESS, 'invalid')])
def test_a_run_that_never_rests_blocks_unless_the_value_is_invented(variation, expected: str) -> None:
    fresh = replace(CHANGED, is_cut=True, problems=(Effect(Severity.HOT_LOOP, 'unsettled', ''),))
    assert expected in shown(judged(USUAL, fresh, variation=variation))


def test_an_operator_that_keeps_exiting_blocks_the_test_of_a_strangers_object() -> None:
    stranger = run_after_step('secrets/web')
    creation = replace(step(after=stranger), is_cut=True, problems=(Effect(Severity.EXIT, 'exit', 'it exits'),))
    judgement = judge(replace(FLAG, kind='stranger'), [USUAL] * 2, [], Played((stranger, creation)))
    assert shown(judgement) == 'A variation was cut short: it exits.'


def lasting(*records: Record, start: Record = EMPTY) -> list[str]:
    return [stall.text for stall in lasting_stalls(start, records, accepts_unready=False)]


def test_a_stall_lasts_if_it_comes_with_a_sample_and_no_step_mends_it() -> None:
    creation = stalled(USUAL)
    assert lasting(creation, run_after_step('-sites/web', '-pods/db', after=creation)) == ['pods/db is Pending.']
    assert lasting(creation, replace(step(after=creation), stalls=())) == []
    assert lasting(USUAL, stalled(step(after=USUAL))) == []
    assert lasting(creation, start=stalled(EMPTY)) == []


def test_pods_that_are_refused_for_an_object_that_the_sample_names_are_a_stall() -> None:
    note = replace(UNSTARTABLE, severity=Severity.NOTE)
    assert lasting(replace(USUAL, flaws=(note,))) == ['It lacks a Secret. Add that object to the manifests with -f.']


def by_the_cluster(*writes: str, after: Record = EMPTY) -> Record:
    record = run(*writes, after=after)
    made = {uid: replace(item, creator='cluster') for uid, item in record.after.items() if uid not in after.after}
    events = tuple(replace(event, actor='cluster', request=None) for event in record.events)
    return replace(record, after=record.after | made, events=events)


CRON_RUN = 'jobs.batch/web-29000010', 'pods/web-29000010-*', 'persistentvolumeclaims/web-29000010-abcde-scratch'


def test_a_run_of_a_cron_job_is_no_effect_of_a_fault() -> None:
    assert effects(by_the_cluster(*CRON_RUN), EMPTY) == []
    assert effects(EMPTY, by_the_cluster(*CRON_RUN)) == []
    assert effects(by_the_cluster(*CRON_RUN, 'pods/web-*'), EMPTY) == ['leak: pods/web-* is left behind']
    assert effects(run(CRON_RUN[0]), EMPTY) == ['leak: jobs/web-29000010 is left behind']


def test_no_operator_waits_for_the_pod_of_a_cron_job() -> None:
    there = stalled(step(after=by_the_cluster(CRON_RUN[0], after=USUAL)), 'web-29000010-*')
    assert shown(judged(USUAL, CHANGED, there)) == 'alarm'


@pytest.mark.parametrize('made', ['jobs.batch/web', 'pods/web-*', 'persistentvolumeclaims/data-web-0'])
def test_only_the_operators_own_objects_can_show_its_race(made: str) -> None:
    assert unsteady([by_the_cluster(made), EMPTY], Names()) == []
    assert [key.name for key in unsteady([run(made), EMPTY], Names())] == [made.partition('/')[2]]


def test_a_claim_that_a_fault_loses_keeps_the_id_of_the_difference_and_else_gets_time_to_lose_its_user() -> None:
    before = run('persistentvolumeclaims/data')
    flaw = Effect(Severity.LOST_DATA, IN_USE, 'it is in use', before.events[0].key)
    faulted = replace(run('-persistentvolumeclaims/data', after=before), flaws=(flaw,))
    assert effects(faulted, run(after=before))[:2] == [
        'lost data: persistentvolumeclaims/data is deleted while it is still wanted',
        'lost data: it is in use',
    ]
    assert may_heal([flaw])
