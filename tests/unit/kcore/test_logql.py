"""The query language, without a store."""

import contextlib
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcore.logql.fields import level
from kcore.logql.metrics import evaluate, ranges
from kcore.logql.model import QueryError, pod_label_name
from kcore.logql.parser import parse, parse_logs

JSON = '{"a":{"b-c":1,"on":true},"list":["x"],"app":"other"}'
LOGFMT = r'took=1.5s size=2KiB code=503 msg="a \"b\"" bare'


@pytest.mark.parametrize(
    ('selector', 'selected'),
    [
        ('{}', True), ('{app="web"}', True), ('{app=~"we"}', False), ('{app=~`w.*|db`, tier=""}', True),
        ('{app!~"web"}', False), ('{tier!="x"} # a comment', True), ('{tier=~".+"}', False),
    ],
)  # fmt: skip
def test_a_selector_matches_whole_values_and_takes_a_missing_label_as_empty(selector, selected):
    assert parse_logs(selector).selects({'app': 'web'}) is selected


@pytest.mark.parametrize(
    ('stages', 'passes'),
    [
        ('|= "code" != "debug"', True), ('|= "x" or "503"', True), ('!= "x" or "503"', False), ('|= ``', True),
        (r'|~ `(?i)CODE=5\d\d`', True), ('!~ "^took"', False), (r'|= "\u0063ode"', True),
        ('| logfmt | took > 1s and size >= 2KB', True), ('| logfmt | took < 900ms', False),
        ('| logfmt | code = 503', True), ('| logfmt | missing > -1', False), ('| logfmt | msg = `a "b"`', True),
        ('| logfmt | code == 503 or code == 1 and code == 2', True),
        ('| logfmt | (code == 503 or code == 1), code == 2', False),
        ('| logfmt | msg > 1', True), ('| logfmt | msg > 1 | __error__=""', False), ('| json | __error__=``', False),
        ('| logfmt | line_format "{{.app}}:{{ .code }}" |~ "^web:503$"', True),
    ],
)  # fmt: skip
def test_line_and_label_filters_pass_the_expected_lines(stages, passes):
    assert (parse_logs('{}' + stages).apply(LOGFMT.encode(), {'app': 'web'}) is not None) is passes


@pytest.mark.parametrize(
    ('stages', 'line', 'labels'),
    [
        ('| json', JSON, {'app': 'web', 'a_b_c': '1', 'a_on': 'true', 'app_extracted': 'other'}),
        ('| json x="list[0]", y=`a["b-c"]`, z | drop app', JSON, {'x': 'x', 'y': '1'}),
        ('| json | keep a', '[', {'__error__': 'JSONParserErr'}),
        ('| json', '{"":' * 1000 + '1' + '}' * 1000, {'app': 'web'}),
        ('| logfmt code | label_format status=code | drop app="db"', LOGFMT, {'app': 'web', 'status': '503'}),
        (r'| regexp `(?P<n>\d+)` | keep n', 'a 12', {'n': '12'}),
        ('| decolorize | pattern `<ip> [<_>] <rest>` | drop app', '\x1b[1m::1 [x] a b', {'ip': '::1', 'rest': 'a b'}),
    ],
    ids=lambda value: str(value)[:20],
)
def test_parser_stages_extract_the_expected_labels(stages, line, labels):
    found = {'app': 'web'}
    parse_logs('{}' + stages).apply(line.encode(), found)
    assert found == labels


@pytest.mark.parametrize(
    ('line', 'expected'),
    [
        ('{"msg":"no error here","level":"INFO"}', 'info'), ('t=1 lvl=warning', 'warn'), ('panic: x', 'fatal'),
        ('{"severity": "CRITICAL"}', 'critical'), ('E0102 03:04:05.1 1 a.go:1] info', 'error'),
        ('2026/01/02 [error] 1#1', 'error'), ('DEBUG:root:error', 'debug'), ('GET /error.html 0 errors', 'unknown'),
        ('\x1b[31mERROR\x1b[0m no card', 'error'), ('\x1b[2mlevel\x1b(B\x1b[m=\x1b[33mwarn', 'warn'),
        ('\x1b[31mERRO\x1b[0m[0000] x', 'error'), ('{"level":50,"msg":"info"}', 'error'),
        ('{"levelname": "WARNING"}', 'warn'), ('{"level":503}', 'unknown'), ('ERROR fill level=50', 'error'),
        ('INFO fill level=50', 'info'),
    ],
)  # fmt: skip
def test_the_level_of_common_formats_is_detected(line, expected):
    assert level(line.encode()) == expected


def test_a_pod_cannot_choose_the_labels_that_decide_who_reads_its_log():
    assert [pod_label_name(key) for key in ('namespace', 'pod', '1a.io/b')] == [
        'label_namespace',
        'label_pod',
        '_1a_io_b',
    ]


@pytest.mark.parametrize(
    ('query', 'expected'),
    [
        ('rate({}[2s])', {'a': 1, 'b': 3}), ('avg(N)', {'': 4}), ('count(N) by (x)', {'': 2}), ('topk(1, N)', {'b': 6}),
        ('max without (pod) (N) - min(N) * 2', {'': 2}), ('3 < N', {'b': 6}), ('(1 + 5) / N', {'a': 3, 'b': 1}),
        ('N unless N > 3', {'a': 2}), ('N > 9 or vector(0)', {'': 0}),
    ],
)  # fmt: skip
def test_metric_queries_evaluate_to_the_expected_series(query, expected):
    metric = parse(query.replace('N', 'count_over_time({}[1m])'))
    counts = {(('pod', 'a'),): 2, (('pod', 'b'),): 6, (('pod', 'silent'),): 0}
    found = evaluate(metric, dict.fromkeys(ranges(metric), counts))
    assert {dict(key).get('pod', ''): value for key, value in found.items()} == expected


@pytest.mark.parametrize(
    ('query', 'message'),
    [
        ('{app=web}', 'line 1, col 6: unexpected web, expecting a string'), ('error', 'expecting a selector such as'),
        ('{}\n| unwrap x', 'line 2, col 3: unexpected unwrap'), (r'{} |~ "\d"', 'quote with backticks'),
        ('{} |~ "("', 'error parsing regexp: missing )'), ('{} |~ ".{1000}"', 'the limit is 5000'),
        ('(' * 300, 'more than 20 parentheses'), ('1+' * 300, 'more than 400 tokens'), (' ' * 20_000, 'limit is 16384'),
        ('rate({}[0s])', 'longer than 0'), ('{} | line_format "{{upper .a}}"', 'templates support only'),
        ('{}' + '|~ "a"' * 40, 'more than 32 regular expressions'),
        ('{}' + r'|~ `(?i)\PL{0}`' * 17, '17 Unicode classes'), ('{} |~ `' + 'a{0,1000}' * 12 + '`', '12000 counted'),
        ('{}' + '|~ `(abcd){500}`' * 4, 'in all, the limit is 10000'), (r'{} |~ `\pL{20}`', 'too many instructions'),
    ],
    ids=lambda value: value[:20],
)  # fmt: skip
def test_a_bad_query_is_refused_with_its_reason(query, message):
    with pytest.raises(QueryError, match=re.escape(message)):
        parse(query)


TOKENS = '{} { } ( ) [1m] | |= =~ = > , - a 1 1x "a" " json drop sum by topk rate or'


@settings(deadline=None)
@given(st.lists(st.sampled_from(TOKENS.split())))
def test_any_text_is_parsed_or_refused(tokens):
    for start in ('', '{} | ', 'sum(rate({}'):
        with contextlib.suppress(QueryError):
            assert parse(start + ' '.join(tokens)) is not None
