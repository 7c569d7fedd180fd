"""A canary Ingress gets the requests that ingress-nginx would give it, and never harms its main Ingress."""

from collections import Counter

import pytest

from kcore.contracts.ingress import INGRESSES
from kingress.plan.shares import LIMITS
from tests.support.kingress.lab import PODS, Lab, ask, connect, fetch, to

ALL = {'canary-weight': '100'}
BY_HEADER = {'canary-by-header': 'X-Try'}


def canary(lab: Lab, notes: dict, *lines: str, name='next', **spec) -> None:
    lab.ingress(*lines or ['x.test/ b'], name=name, nginx={'canary': 'true', **notes}, **spec)


def test_a_header_outranks_a_cookie_which_outranks_the_weight(lab: Lab):
    lab.ingress('x.test/ a')
    both = BY_HEADER | {'canary-by-cookie': 'try-it'}
    value = BY_HEADER | {'canary-by-header-value': 'v2', 'canary-by-header-pattern': 'v3'}
    pattern = BY_HEADER | {'canary-by-header-pattern': 'v[23]$'}
    for notes, cases in (
        (both, [('always', 'never', 'b'), ('never', 'always', 'a'), ('x', 'always', 'b'), ('', '', 'a')]),
        (both | ALL, [('never', '', 'a'), ('', 'never', 'a'), ('x', 'x', 'b')]),
        (value, [('v2', '', 'b'), ('v3', '', 'a'), ('always', '', 'a')]),
        (value | ALL, [('never', '', 'b')]),
        (pattern, [('app-v3', '', 'b'), ('V3', '', 'a'), ('always', '', 'a')]),
    ):
        canary(lab, notes)
        for header, cookie, expected in cases:
            sent = {'Cookie': f'k=always; try-it={cookie}'} | ({'X-Try': header} if header else {})
            assert fetch('x.test/', sent).outcome == expected, (notes, sent)


@pytest.mark.parametrize(
    ('weight', 'total', 'least', 'most'),
    [('0', '', 0, 0), ('100', '', 100, 100), ('300', '1000', 5, 60), ('10', '10', 0, 35)],
)
def test_the_weight_is_a_share_of_a_total_of_at_least_100(lab: Lab, weight, total, least, most):
    lab.ingress('x.test/ a')
    canary(lab, {'canary-weight': weight, 'canary-weight-total': total})
    with connect() as sock:
        counts = Counter(ask(sock, 'x.test/').outcome for _ in range(100))
    assert counts.keys() <= {'a', 'b'}
    assert least <= counts['b'] <= most


def test_a_canary_has_the_annotations_of_its_main_ingress(lab: Lab):
    lab.ingress('x.test/app a', nginx={'allowlist-source-range': PODS, 'rewrite-target': '/main'})
    canary(lab, ALL | {'allowlist-source-range': PODS, 'rewrite-target': '/own'}, 'x.test/app b')
    seen = fetch('x.test/app', source=PODS).seen
    assert (seen['backend'], seen['target'], fetch('x.test/app').status) == ('b', '/main', 403)
    assert lab.warned('IgnoredAnnotation', 'a canary ignores nginx.ingress.kubernetes.io/rewrite-target')
    lab.ingress('x.test/app a', nginx={'configuration-snippet': 'deny all;'})
    canary(lab, ALL, 'x.test/app b')
    assert fetch('x.test/app').status == 503


@pytest.mark.parametrize(
    ('notes', 'reason', 'text'),
    [
        ({'canary-weight-total': 'all'}, 'InvalidAnnotation', 'without a unit. The canary gets no requests'),
        (BY_HEADER | {'canary-by-header-pattern': '(?!x)'}, 'InvalidAnnotation', 'invalid RE2 expression'),
        ({'canary-by-query': 'x'}, 'InvalidAnnotation', 'no such annotation'),
        ({'allowlist-source-range': PODS}, 'InvalidAnnotation', 'protections of Ingress default/z-main, which differ'),
        ({'server-snippet': 'deny all;'}, 'InvalidAnnotation', 'which differ'),
        ({'canary': 'yes'}, 'InvalidAnnotation', "canary: 'yes' is not true or false"),
    ],
)
def test_a_closed_canary_leaves_all_requests_to_its_main_ingress_even_if_it_is_older(lab: Lab, notes, reason, text):
    canary(lab, ALL | notes)
    lab.ingress('x.test/ a', name='z-main')
    assert fetch('x.test/').outcome == 'a'
    assert lab.warned(reason, text)


def test_a_canary_with_a_refused_path_or_too_many_gets_no_requests(lab: Lab, monkeypatch):
    lab.ingress('x.test/ a')
    canary(lab, ALL, 'x.test/ b', 'x.test/etc/passwd b')
    assert fetch('x.test/').outcome == 'a'
    assert lab.warned('RefusedByNginx', 'The canary gets no requests')
    monkeypatch.setitem(LIMITS, 'paths', (1, 10))
    canary(lab, ALL, 'x.test/ b', 'x.test/more b')
    assert fetch('x.test/').outcome == 'a'
    assert lab.warned('NotServed', 'limit of 1 paths. The canary gets no requests')


def test_a_canary_needs_the_same_namespace_path_and_path_type_and_the_oldest_wins(lab: Lab):
    lab.ingress('x.test/ a', 'x.test/exact a Exact')
    canary(lab, ALL, name='other/next')
    canary(lab, ALL, 'x.test/exact b', 'y.test/ b', name='typed')
    assert [fetch(url).outcome for url in ('x.test/', 'x.test/exact', 'y.test/')] == ['a', 'a', 404]
    assert lab.warned('NotServed', 'in its namespace, and none has x.test/ with pathType Prefix')
    canary(lab, ALL, name='first')
    canary(lab, ALL, 'x.test/ c', name='second')
    assert fetch('x.test/').outcome == 'b'
    assert lab.warned('Conflict', 'Ingress default/first is the canary for x.test/')
    for deleted, expected in (('first', 'c'), ('second', 'a')):
        lab.delete(INGRESSES, deleted)
        lab.settle()
        assert fetch('x.test/').outcome == expected


def test_a_default_backend_has_a_canary_too(lab: Lab):
    lab.ingress(defaultBackend=to('a'))
    lab.ingress(name='next', nginx={'canary': 'true', **ALL}, defaultBackend=to('b'))
    assert fetch().outcome == 'b'


def test_a_canary_gets_requests_only_while_both_services_have_endpoints(lab: Lab):
    lab.service('old', lab.ports['a'])
    lab.ingress('x.test/ old')
    canary(lab, ALL, 'x.test/ new')
    assert fetch('x.test/').outcome == 'a'
    assert lab.warned('BackendNotFound', 'Service default/new does not exist')
    for old, new, expected in ((True, False, 'a'), (True, True, 'b'), (False, True, 503)):
        lab.service('old', lab.ports['a'], ready=old)
        lab.service('new', lab.ports['b'], ready=new)
        lab.settle()
        assert fetch('x.test/').outcome == expected


def test_a_session_stays_on_its_side_until_the_canary_goes(lab: Lab):
    def visit(cookie: str = '') -> tuple:
        found = fetch('x.test/', {'Cookie': cookie})
        return found.outcome, (found.headers['set-cookie'] or cookie).partition(';')[0]

    lab.ingress('x.test/ a', nginx={'affinity': 'cookie'})
    on_main = visit()
    canary(lab, ALL)
    on_canary = visit()
    assert (visit(on_main[1]), on_canary[0]) == (on_main, 'b')
    canary(lab, {})
    assert visit(on_canary[1]) == on_canary
    lab.delete(INGRESSES, 'next')
    canary(lab, {})
    assert visit(on_canary[1])[0] == 'a'
    canary(lab, ALL | {'affinity-canary-behavior': 'legacy'})
    assert visit() == ('b', '')


def test_a_header_that_is_too_costly_to_match_is_refused(lab: Lab):
    lab.ingress('x.test/ a')
    canary(lab, BY_HEADER | {'canary-by-header-pattern': 'a.{900}b'})
    assert fetch('x.test/', {'X-Try': 'a' * 8000}).status == 400
