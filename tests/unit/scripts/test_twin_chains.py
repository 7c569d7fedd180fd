"""How the twin of the chains judges and reports two outcomes."""

from dataclasses import replace

from scripts.comparison.chains.admission.listed import LISTED
from scripts.comparison.chains.custom.command import SUITE as CUSTOM
from scripts.comparison.chains.outcomes import Outcome, Recording
from scripts.comparison.chains.report import report
from scripts.comparison.chains.verdicts import judge
from tests.support.paths import ROOT


def invalid(*fields):
    causes = [{'field': field, 'message': 'Required value'} for field in fields]
    body = {'message': f'Pod "a" is invalid: {fields}', 'details': {'causes': causes}}
    return Outcome(1, 'POST /pods', False, {'response': {'code': 422, 'body': body}})


def test_each_listed_difference_has_its_row_in_the_manual():
    page = (ROOT / 'docs/reference/divergences.md').read_text()
    assert [entry.row for entry in (*LISTED, *CUSTOM.listed) if f'| {entry.row}' not in page] == []


def test_a_listed_difference_hides_no_other():
    reordered = judge(invalid('a', 'b'), invalid('b', 'a'), LISTED)
    assert reordered.unlisted == []
    assert not reordered.agrees
    assert judge(invalid('a', 'b'), invalid('b'), LISTED).unlisted


def test_the_report_begins_with_what_only_we_allow_and_has_both_shares():
    there = invalid('a')
    ours = (invalid('b'), invalid('a', 'a'), there, replace(there, allowed=True))
    text = ' '.join(' '.join(report([judge(there, here, LISTED) for here in ours], '1.34.3')).split())
    assert text.startswith('1 x ONLY WE ALLOW')
    assert 'agree wholly: 1 (25.00%) agree, or differ as listed: 2 (50.00%)' in text


def test_a_recording_lacks_a_seed_whose_case_has_changed(tmp_path):
    outcome = invalid('a')
    Recording('1.34.3', {1: [outcome]}).save(tmp_path / 'kept')
    recording = Recording.load(tmp_path / 'kept')
    assert recording.lacks({1: [outcome], 2: [outcome]}) == [2]
    assert recording.lacks({1: [replace(outcome, given='PUT /pods/a')]}) == [1]


def step(seed, code, *warnings):
    return Outcome(seed, 'helm apply v2', code < 300, {'response': {'code': code}, 'warnings': [*warnings]})


def test_a_history_counts_once_and_ends_at_its_first_unlisted_difference():
    warned = 'the field manager helm of one used v1, which the CustomResourceDefinition no longer has'
    ours = ([step(1, 500), step(1, 200)], [step(2, 200, warned), step(2, 409)], [step(3, 200), step(3, 409)])
    verdicts = []
    for seed, here in enumerate(ours, 1):
        verdicts += CUSTOM.judge([step(seed, 500), step(seed, 200)], here, CUSTOM.listed)
    assert [verdict.there.seed for verdict in verdicts] == [1, 1, 2, 3]
    text = ' '.join(' '.join(CUSTOM.report(verdicts, '1.34.3')).split())
    assert 'agree wholly: 1 (33.33%) agree, or differ as listed: 2 (66.67%)' in text
    assert text.endswith('succeed only here: 2, of them without a warning: 1 seeds 3')
