"""The twin's masks, verdicts, grouping and shrinking."""

from datetime import UTC, datetime

import pytest

from kcore.meta.times import format_time
from tests.lab.rawclient import Answer, Request
from tests.lab.upstream import SERVICE_CIDR
from tests.support.paths import ROOT
from tests.twin import churn, known
from tests.twin.compare import LENIENT, judge
from tests.twin.report import Report
from tests.twin.session import Case, Exchange
from tests.twin.shrink import shrink

NOW = format_time(datetime.now(UTC))
UID = '0a1b2c3d-0000-4000-8000-00000000000{}'
CASE = Case('things', 'case', lambda api: None)


def verdict(there, here, sent=None):
    answers = (answer if isinstance(answer, Answer) else Answer(200, answer) for answer in (there, here))
    return judge(*(Exchange('', Request('POST', '/', sent), answer) for answer in answers), SERVICE_CIDR)


def refusal(*causes):
    listed = [{'field': field, 'reason': 'FieldValueInvalid', 'message': message} for field, message in causes]
    return Answer(422, {'reason': 'Invalid', 'message': f'X is invalid: {causes}', 'details': {'causes': listed}})


def report_of(*pairs):
    report = Report()
    for number, (there, here) in enumerate(pairs):
        request = Request('POST', '/', 'x' * (len(pairs) - number))
        report.add(CASE, Exchange('', request, there), verdict(there, here))
    return report


@pytest.mark.parametrize(
    ('there', 'here', 'sent', 'same'),
    [
        ({'uid': UID.format(1), 'resourceVersion': '1'}, {'uid': UID.format(2), 'resourceVersion': '2'}, None, True),
        ({'resourceVersion': '1'}, {}, None, False),
        ({'time': NOW}, {'time': '2020-01-02T03:04:05Z'}, None, False),
        ({'time': '2020-01-02T03:04:06Z'}, {'time': '2020-01-02T03:04:05Z'}, None, False),
        ({'ip': '127.96.0.7', 'nodePort': 30001}, {'ip': '127.96.9.9', 'nodePort': 30002}, None, True),
        ({'ip': '127.96.0.7'}, {'ip': '127.96.9.9'}, {'ip': '127.96.0.7'}, False),
        ({'nodePort': 30001}, {'nodePort': 30002}, {'nodePort': 30001}, False),
        ({'ip': '10.0.0.1'}, {'ip': '10.0.0.2'}, None, False),
        ({'name': 'a-bcdfg'}, {'name': 'a-hjklm'}, {'generateName': 'a-'}, True),
        ({'name': 'a-bcdfg'}, {'name': 'a-hjklm'}, None, False),
        ({'a': None}, {}, None, True),
        ({'a': False}, {}, None, False),
        ({'a': {}}, {}, None, False),
        ({'a': 0}, {'a': False}, None, False),
        ({'a': [1, 2]}, {'a': [2, 1]}, None, False),
    ],
)
def test_the_twin_masks_only_what_must_differ(there, here, sent, same):
    assert verdict(there, here, sent).agreed == {'status code': True, 'object': same}


def test_managed_fields_are_compared_separately_from_the_object():
    there, here = ({'metadata': {'managedFields': [{'manager': 'm', 'fieldsV1': {key: {}}}]}} for key in ('f:a', 'f:b'))
    assert verdict(there, here).agreed == {'status code': True, 'object': True, 'managedFields': False}


def test_causes_are_compared_as_a_set_and_their_texts_count_as_the_message():
    assert all(verdict(refusal(('a', 'x'), ('b', 'y')), refusal(('b', 'y'), ('a', 'x'))).agreed.values())
    assert verdict(refusal(('a', 'x')), refusal(('a', 'y'))).agreed == {
        'status code': True,
        'causes': True,
        'message': False,
    }
    assert not verdict(refusal(('a', 'x')), refusal(('b', 'x'))).agreed['causes']


def test_equal_differences_are_grouped_and_shown_with_their_smallest_request():
    probe = {'probe': {'delay': 0}}
    report = report_of(
        ({'a': [{'probe': {}}]}, {'a': [probe]}), ({'b': {'probe': {}}}, {'b': probe}), ({'c': 1}, {'c': 2})
    )
    assert [(g.difference.cause, g.count, g.request.body) for g in report.groups.values()] == [
        ('probe.delay is only here', 2, 'xx'),
        ('c differs', 1, 'x'),
    ]


def test_a_run_fails_below_a_threshold_and_for_an_unlisted_request_that_only_we_accept():
    agreeing = [({}, {})] * 999
    loopback = refusal(('ip', 'may not be in the loopback range'))
    assert not list(report_of(*agreeing, (loopback, {}), (Answer(500, {}), {})).failures())
    assert [f.partition(':')[0] for f in report_of(*agreeing, (refusal(('a', 'x')), {})).failures()] == [LENIENT]
    assert [f.partition(':')[0] for f in report_of(*agreeing[1:], ({}, {'a': 1})).failures()] == [
        'status code and object'
    ]
    assert list(Report().failures()) == ['no request was compared']


def test_shrinking_a_request_keeps_its_kind_and_what_the_difference_needs():
    body = {'kind': 'K', 'a': 1, 'spec': {'b': [{'c': 1}, {'bad': 0, 'd': 2}, 3], 'e': {'f': 4}}}
    assert shrink(body, lambda smaller: 'bad' in str(smaller)) == {'kind': 'K', 'spec': {'b': [{'bad': 0}]}}
    assert shrink(body, lambda smaller: True, tries=1) == {'kind': 'K', 'spec': body['spec']}


@pytest.mark.parametrize('entry', known.KNOWN, ids=lambda entry: entry.row)
def test_a_known_difference_is_a_documented_divergence(entry):
    assert f'\n| {entry.row}' in (ROOT / 'docs/reference/divergences.md').read_text()


def test_errors_of_upstreams_programs_are_grouped_by_place_and_text_and_races_by_their_reason():
    lines = [
        'E0102 03:04:05.000006  7 a.go:1] "Failed to watch" err="forbidden in twin-001 for \\"web\\""',
        'E0102 03:04:05.000007  8 a.go:1] "Failed to watch" err="forbidden in twin-002 for \\"db\\""',
        'E0102 03:04:05.000008  7 a.go:1] "Failed to watch" err="no such method"',
        'E0102 03:04:05.000009  7 b.go:2] err="pods \\"a\\": the object has been modified"',
        'E0102 03:04:05.000010  7 c.go:3] err="jobs \\"b\\": the object has been modified"',
        'I0102 03:04:05.000011  7 d.go:4] "Started"',
    ]
    assert [*churn.errors('\n'.join(lines)).values()] == [lines[:2], lines[2:3], lines[3:5]]
