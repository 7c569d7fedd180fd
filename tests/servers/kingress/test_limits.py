"""One large or odd object neither stalls the proxy nor stops the others from being served."""

import asyncio
import contextlib
import random
import ssl
import threading
from unittest.mock import Mock

import pytest
import re2

from kcore.contracts.ingress import INGRESSES
from kcore.meta.gvk import SERVICES
from kingress.plan.model import RoutingPlan
from kingress.plan.shares import LIMITS
from kingress.routing import certificates, filters, passwords
from kingress.routing.messages import Request
from kingress.routing.patterns import covering_pattern, regex
from tests.lab.waiting import until_sync
from tests.support.kingress.gateways import WEB, gateway, https, listeners, route, rule
from tests.support.kingress.lab import NGINX, PATIENCE_S, Lab, fetch, rules

REGEX = {'use-regex': 'true'}


@pytest.mark.parametrize(
    ('pattern', 'limit'),
    [(b'(.*)' * 33, 32), (b'.*a' * 1000, 2000), (b'a|' * 3000, 4096), (b'(?P<a>.)' + b'.*a' * 300, 500)],
    ids=lambda v: str(v)[:8],
)
def test_a_costly_regular_expression_is_refused(pattern, limit):
    with pytest.raises(ValueError, match=f'the limit is {limit}$'):
        regex(pattern)


def test_a_long_list_of_cors_origins_works(lab: Lab):
    origins = ','.join(f'https://shop{n}.test,https://*.team{n}.test:*' for n in range(1000))
    lab.ingress('/ a', nginx={'enable-cors': 'true', 'cors-allow-origin': origins})
    good = ['https://shop999.test', 'https://a.b.team999.test:1']
    bad = ['https://shop1.test.x', 'https://.team1.test:1', 'https://a.team1.test:', 'http://aa.team1.test:1']
    assert [o for o in good + bad if fetch('/', {'Origin': o}).headers['access-control-allow-origin']] == good


def test_the_number_of_variables_in_an_annotation_is_limited(lab: Lab):
    lab.ingress('/ a', nginx=dict.fromkeys(('app-root', 'permanent-redirect'), '$request_uri' * 17))
    lab.ingress('/x(.*) b ImplementationSpecific', name='second', nginx={'rewrite-target': '$1' * 9 + '?' + '$1' * 8})
    assert [fetch(url).outcome for url in ('/', '/xy')] == [503, 503]
    for name in ('app-root', 'permanent-redirect', 'rewrite-target'):
        assert lab.warned('InvalidAnnotation', f'{name}: 17 placeholders, the limit is 16')


@pytest.mark.parametrize(
    'change',
    [(b'\xa0\x03\x02\x01\x02', b'\xa0\x03\x02\x01\x01'), (b'\x82\x06x.test', b'\xa3\x06\x30\x04\x13\x02ab')],
    ids=['version 2', 'X.400 address'],
)
def test_a_malformed_certificate_breaks_only_its_listener(lab: Lab, change):
    chain, key = certificates.self_signed('odd', ['x.test'])
    odd = ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(chain.decode()).replace(*change)).encode()
    with pytest.raises(ValueError, match='cannot be read'):
        certificates.names(odd)
    lab.certificate('good', 'x.test')
    lab.secret('odd', {'tls.crt': odd, 'tls.key': key})
    gateway(lab, WEB, https('x.test', {'name': 'good'}, {'name': 'odd'}))
    assert [found.get('ResolvedRefs') for _, found in listeners(lab).values()] == [None, 'InvalidCertificateRef']


@pytest.mark.usefixtures('stored_earlier')
def test_a_rule_is_built_once_for_all_matches_listeners_and_parents(lab: Lab, monkeypatch):
    get = gateway(lab, WEB, WEB | {'name': 'other', 'port': 28081})
    moved = rule('', '/a', '/b/c', requestRedirect='path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}')
    assert route(lab, moved, parents=[{}, {}, {'sectionName': 'web'}]) == [{}] * 3
    assert get('/a/x').headers['location'] == 'http://any.test:20080/new/x'
    assert get('/b/c/x', port=28081).headers['location'] == 'http://any.test:28081/new/x'

    async def work() -> tuple[int, int]:
        with monkeypatch.context() as patch:
            patch.setattr(filters, 'other_prefix', built := Mock())
            patch.setattr('kingress.routing.table.HostRules.add', attached := Mock())
            await lab.controller._new_plan()
        lab.controller._stale.set()
        return built.call_count, attached.call_count

    assert lab.call(work()) == (1, 4)


@pytest.mark.usefixtures('stored_earlier')
def test_a_route_has_at_most_128_matches(lab: Lab):
    gateway(lab)
    half = rule('a', *(f'/{n}' for n in range(64)))
    assert route(lab, half, half) == [{}]
    assert route(lab, half, half, rule('a')) == [{'Accepted': 'UnsupportedValue'}]


def test_an_unexpected_error_breaks_only_its_own_object(lab: Lab, monkeypatch):
    monkeypatch.setattr(RoutingPlan, 'certificate', Mock(side_effect=RuntimeError('unforeseen')))
    lab.ingress('/odd b', name='odd', tls=[{'secretName': 'any'}])
    lab.ingress('/ a')
    assert (fetch().outcome, fetch('/odd').outcome) == ('a', 503)
    assert lab.warned('NotServed', 'RuntimeError: unforeseen')


def costly(host: str, numbers: range) -> list[str]:
    return [f'{host}/a{n}/[a-z]{{1,200}} b ImplementationSpecific' for n in numbers]


def test_the_proxy_keeps_serving_while_patterns_are_compiled_and_compiles_each_once(lab: Lab, monkeypatch):
    lab.ingress('/ a')
    turns = [0]
    compiled_in = []
    compile_ = re2.compile

    def counted(*arguments):
        compiled_in.append(turns[0])
        asyncio.get_running_loop().call_soon(turns.__setitem__, 0, turns[0] + 1)
        return compile_(*arguments)

    monkeypatch.setattr(re2, 'compile', counted)
    lab.ingress(*costly('x.test', range(200)), name='large', nginx=REGEX)
    assert fetch('x.test/a199/x').outcome == 'b'
    assert len(set(compiled_in)) > 5
    compiled_in.clear()
    lab.ingress('/ c')
    assert (fetch().outcome, compiled_in) == ('c', [])


def test_a_change_during_a_plan_is_not_missed(lab: Lab, monkeypatch):
    lab.ingress('/ a')
    pause = RoutingPlan.pause
    resume = asyncio.Event()

    async def held(plan: RoutingPlan) -> None:
        await (resume.wait() if (SERVICES, 'default/late') in plan.read else pause(plan))

    monkeypatch.setattr(RoutingPlan, 'pause', held)
    lab.put(INGRESSES, 'second', {'rules': rules('/late late', '/next b')})
    until_sync(lambda: (SERVICES, 'default/late') in lab.controller._next.read)
    lab.service('late', lab.ports['c'])
    until_sync(lambda: lab.controller._stores[SERVICES].get('default/late'))
    assert fetch('/next').outcome == 'a'
    lab._loop.call_soon_threadsafe(resume.set)
    lab.settle()
    assert [fetch(url).outcome for url in ('/late', '/next')] == ['c', 'b']


def test_patterns_beyond_the_limits_of_an_ingress_or_a_namespace_are_refused(lab: Lab):
    lab.ingress('/ a', name='open')
    for number in range(3):
        lab.put(
            INGRESSES,
            f'p{number}',
            {'rules': rules(*costly('', range(300 * number, 300 * number + 300)))},
            annotations={NGINX + 'use-regex': 'true'},
        )
    lab.ingress(*costly('', range(1000, 1001)), name='other/own', nginx=REGEX)
    assert [fetch(f'/a{n}/x').outcome for n in (0, 299, 300, 610, 1000, 2000)] == ['b', 503, 'b', 503, 'b', 'a']
    assert lab.warned('InvalidPath', 'the Ingress exceeds the limit of 100,000 instructions')
    assert lab.warned('InvalidPath', 'the namespace exceeds the limit of 200,000 instructions')
    assert len(lab.controller._plan.warnings) < 50


def test_the_matching_work_for_one_request_is_limited(lab: Lab):
    lab.ingress('/ a', *(f'/slow.*a.{{400}}x{n} b ImplementationSpecific' for n in range(10)), nginx=REGEX)
    assert [fetch(url).outcome for url in ('/slow', '/slow' + 'a' * 4000, '/' + 'a' * 4000)] == ['a', 400, 'a']


def test_the_prefix_derived_from_a_regular_expression_covers_all_paths_that_it_matches():
    rng = random.Random(0)
    parts = [*'/abB^|()()[]\\*?+.', '[^', '[:alpha:]', r'\Q', r'\E', '{0}', '(?i)', '(?:']
    paths = [''.join(rng.choices('/abB|(', k=n % 4)).encode() for n in range(40)]
    options = re2.Options()
    options.log_errors = False
    for _ in range(3000):
        text = ('/a'[: rng.randrange(3)] + ''.join(rng.choices(parts, k=rng.randrange(6)))).encode()
        with contextlib.suppress(re2.error):
            compiled = re2.compile(text, options)
            start = covering_pattern(text).start
            assert not [path for path in paths if not path.lower().startswith(start) and compiled.match(path)], text


def test_paths_and_ports_beyond_the_limits_are_refused(lab: Lab, monkeypatch):
    monkeypatch.setitem(LIMITS, 'paths', (3, 4))
    monkeypatch.setitem(LIMITS, 'ports', (1, 1))
    lab.ingress('/ a', name='other/open')
    for name, count in (('a', 4), ('b', 3), ('c', 2)):
        lab.ingress(*(f'/{name}{n} b' for n in range(count)), name=name)
    assert [fetch(url).outcome for url in ('/a0', '/b0', '/c0', '/')] == [503, 'b', 503, 'a']
    assert lab.warned('NotServed', 'the namespace exceeds the limit of 4 paths')
    get = gateway(lab)
    route(lab, rule('a'), name='open')
    assert route(lab, rule('b', '/x/1', '/x/2')) == [{'Accepted': 'UnsupportedValue'}]
    assert [get(url).outcome for url in ('/x/1', '/x/2', '/y')] == [500, 500, 'a']
    assert gateway(lab, name='second') is None


async def test_the_logins_of_one_namespace_do_not_queue_before_those_of_another(monkeypatch):
    release = threading.Event()
    monkeypatch.setattr(passwords, '_matches', lambda users, credentials: credentials == b'quick' or release.wait())

    def login(namespace: str, credentials: bytes):
        check = passwords.basic_auth(b'', '', namespace)
        request = Request()
        request.headers = b'Authorization: Basic %b\r\n' % credentials
        return asyncio.ensure_future(check(request))

    flood = [login('flood', b'slow %d' % number) for number in range(4)]
    try:
        assert await asyncio.wait_for(login('other', b'quick'), PATIENCE_S) is None
    finally:
        release.set()
        await asyncio.gather(*flood)
