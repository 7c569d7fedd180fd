"""How the twin of the chains judges and reports two outcomes."""

from dataclasses import replace

import pytest

from tests.support.paths import ROOT
from tests.twin.chains.access.listed import LISTED as OF_ACCESS
from tests.twin.chains.admission.listed import LISTED
from tests.twin.chains.custom.command import SUITE as CUSTOM
from tests.twin.chains.outcomes import Outcome, Recording
from tests.twin.chains.report import report
from tests.twin.chains.verdicts import judge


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


QUOTA_WRITE = {'order': 'v v', 'v0': {'call0': {'resource': 'pods'}, 'call1': {'resource': 'resourcequotas'}}}
NO_QUOTA_WRITE = {'order': 'v', 'v0': {'call0': {'resource': 'pods'}}}
NO_SCALE = {'code': 500, 'body': {'message': 'request to convert CR to an invalid group/version: autoscaling/v1'}}
NODE_READS = 'GET /api/v1/nodes/n2 as system:node:n1 in system:nodes'


@pytest.mark.parametrize(
    ('listed', 'there', 'here', 'unrelated', 'place'),
    [
        (
            LISTED,
            Outcome(1, 'POST /pods', False, {'reviews': QUOTA_WRITE}),
            Outcome(1, 'POST /pods', False, {'reviews': NO_QUOTA_WRITE}),
            {'allowed': True},
            'allowed',
        ),
        (
            LISTED,
            Outcome(1, 'PATCH /scale', False, {'response': NO_SCALE, 'reviews': {'m0': {'call0': 'a'}}}),
            Outcome(
                1, 'PATCH /scale', True, {'response': {'code': 200, 'body': {}}, 'reviews': {'m0': {'call0': 'a'}}}
            ),
            {'reviews': {'m0': {'call0': 'b'}}},
            'reviews.m0.call0',
        ),
        (
            OF_ACCESS,
            Outcome(1, NODE_READS, False, {'response': {'code': 403}, 'audit': {'user': 'system:node:n1'}}),
            Outcome(1, NODE_READS, True, {'response': {'code': 200}, 'audit': {'user': 'system:node:n1'}}),
            {'audit': {'user': 'admin'}},
            'audit.user',
        ),
        (
            OF_ACCESS,
            Outcome(1, "issuer='foreign'", False, {'response': {'code': 401}, 'audit': {'verb': 'get'}}),
            Outcome(1, "issuer='foreign'", False, {'response': {'code': 0}, 'audit': {}}),
            {'allowed': True},
            'allowed',
        ),
        (
            CUSTOM.listed,
            Outcome(1, 'helm get v2', False, {'response': {'code': 403}, 'warnings': []}),
            Outcome(1, 'helm get v2', False, {'response': {'code': 403}, 'warnings': ['one is stored as v1']}),
            {'response': {'code': 200}},
            'response.code',
        ),
    ],
)
def test_a_listed_difference_excuses_its_consequences_and_nothing_else(listed, there, here, unrelated, place):
    verdict = judge(there, here, listed)
    assert verdict.has_consequences
    assert verdict.unlisted == []
    seen = {'allowed': here.allowed, **here.seen} | unrelated
    worse = replace(here, allowed=seen.pop('allowed'), seen=seen)
    assert [one.there.partition(':')[0] for one in judge(there, worse, listed).unlisted] == [place]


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
