"""The judgement of variations tells a correct operator from one with a bug that looks much like it."""

from dataclasses import replace

import pytest

from kcore.meta.objects import Obj
from kubeling.finder import Severity
from kubeling.finder.judging.records import Effect, Record, joined
from kubeling.finder.judging.variations import Judgement, Played, judge
from kubeling.finder.model import Course, Variation
from kubeling.finder.running.flaws import _cause
from tests.support.finder_records import run_after_step, site

FIELD = Variation('field', 'a change', Course(0, ()))
USUAL = run_after_step(site(), 'configmaps/web')
REFUSED = Effect(Severity.WRONG_STATE, 'refused', 'refused')


def result(judgement: Judgement) -> str:
    return str(judgement.effects[0].severity) if judgement.effects else judgement.outcome


def dialling(record: Record, *addresses: str) -> Record:
    return replace(record, dials=tuple((100.0, address) for address in addresses))


@pytest.mark.parametrize(
    ('usual', 'added', 'at_undoing', 'expected'),
    [
        (['web:80'], 'services/lamp', ['web:80'], 'leak'),
        ([], 'services/lamp', ['web:80'], 'not compared'),
        (['web:80'], 'services/lamp', ['web:80', 'lamp:80'], 'not compared'),
        (['web:80'], 'pods/web-1', ['web:80'], 'not compared'),
    ],
    ids=['a poll', 'only the change needs the application', 'the undoing needs it', 'a member must leave'],
)
def test_only_a_mere_poll_is_no_excuse_for_ignoring_an_undoing(
    usual: list[str], added: str, at_undoing: list[str], expected: str
) -> None:
    fresh = dialling(run_after_step(site(), 'configmaps/web', added), 'web:80')
    there = dialling(run_after_step(site(), added, after=USUAL), 'web:80')
    back = dialling(run_after_step(site(), after=there), *at_undoing)
    assert result(judge(FIELD, [dialling(USUAL, *usual)] * 2, [Played((fresh,))], Played((there, back)))) == expected


@pytest.mark.parametrize(
    ('status', 'flaw', 'expected'),
    [
        ({}, REFUSED, 'wrong state'),
        ({'message': 'a running Job cannot change'}, REFUSED, 'no effect'),
        ({}, replace(REFUSED, kind='behind'), 'no effect'),
    ],
)
def test_while_pods_run_a_change_may_be_declined_or_put_off(status: Obj, flaw: Effect, expected: str) -> None:
    busy = Played((replace(run_after_step(site(**status), after=USUAL), flaws=(flaw,)),))
    played = Played((run_after_step(site(), after=USUAL),), busy=busy)
    assert result(judge(FIELD, [USUAL] * 2, [Played((USUAL,))], played)) == expected


@pytest.mark.parametrize(
    ('of_change', 'line', 'expected'),
    [
        ([], 'done', 'not compared'),
        (['services/web'], 'error: no plan', 'not compared'),
        (['services/web'], 'done', 'leak'),
    ],
    ids=['the undoing wakes it', 'only the change works at first', 'it was switched off'],
)
def test_the_children_after_an_undoing_are_no_leak_if_the_sample_was_created_too_early(
    of_change: list[str], line: str, expected: str
) -> None:
    childless = replace(run_after_step(site()), log=((0.0, line),))
    there = run_after_step(site(), *of_change, after=childless)
    played = Played((there, run_after_step(site(), 'services/web', after=there)))
    assert result(judge(FIELD, [childless] * 2, [Played((run_after_step(site(), *of_change),))], played)) == expected


@pytest.mark.parametrize(('line', 'expected'), [('done', 'leak'), ('error: the section is required', 'not compared')])
def test_the_children_of_a_removed_section_may_stay_if_the_operator_requires_it(line: str, expected: str) -> None:
    usual = run_after_step(site(), 'configmaps/web', 'services/web')
    fresh = replace(USUAL, log=((0.0, line),))
    played = Played((run_after_step(site(), after=usual),))
    assert result(judge(replace(FIELD, is_removal=True), [usual] * 2, [Played((fresh,))], played)) == expected


@pytest.mark.parametrize(
    ('child', 'at_creation', 'at_deletion', 'expected'),
    [
        ('secrets/web', ['-secrets/web', 'secrets/web'], [], 'lost data'),
        ('secrets/web', [site(message='cannot use it')], ['-secrets/web'], 'lost data'),
        ('secrets/web', [site(message='cannot use it')], [], 'passed'),
        ('secrets/web', ['secrets/web'], ['-secrets/web'], 'passed'),
        ('secrets/web', [], ['-secrets/web'], 'note'),
        ('persistentvolumeclaims/web', [], ['-persistentvolumeclaims/web'], 'passed'),
    ],
    ids=['replaced', 'refused and deleted', 'refused', 'adopted', 'used', 'a restored volume'],
)
def test_an_operator_may_refuse_or_adopt_a_strangers_object(
    child: str, at_creation: list[str], at_deletion: list[str], expected: str
) -> None:
    namespace = run_after_step('namespaces/default')
    stranger = joined([namespace, run_after_step(child, after=namespace)])
    creation = run_after_step(site(), *at_creation, after=stranger)
    creation = replace(creation, flaws=(Effect(Severity.EXIT, 'panic', 'the Secret lacks its password'),))
    played = Played((stranger, creation, run_after_step('-sites/web', *at_deletion, after=creation)))
    assert result(judge(Variation('stranger', '', Course(0, ())), [USUAL] * 2, [], played)) == expected


@pytest.mark.parametrize(
    ('status', 'writes', 'expected'),
    [
        ({'phase': 'Ready'}, [], 'note'),
        ({'phase': 'Ready'}, ['secrets/web'], 'passed'),
        ({'phase': 'Ready'}, [site(phase='Failed')], 'passed'),
        ({}, [], 'no effect'),
    ],
)
def test_a_lost_secret_is_a_note_if_the_status_reports_success(status: Obj, writes: list[str], expected: str) -> None:
    usual = run_after_step(site(**status), 'secrets/web')
    played = Played((run_after_step('-secrets/web', *writes, after=usual),))
    assert result(judge(Variation('secret', '', Course(0, ())), [usual] * 2, [], played)) == expected


@pytest.mark.parametrize('value', ['core.PodTemplateSpec{Spec:{LONG}}', '{"a":"LONG"}', '["LONG"]', '"LONG"'])
def test_a_refusal_keeps_its_reason_after_a_long_value(value: str) -> None:
    value = value.replace('LONG', 'a b' * 100)
    cause = _cause(f'Job.batch "a" is invalid: spec.template: Invalid value: {value}: field is immutable')
    assert cause == f'spec.template: Invalid value: {value[:60]}…{value[-1]}: field is immutable'
