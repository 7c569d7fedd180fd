"""Matches, filters and backends of HTTPRoute and GRPCRoute. Marks name the conformance tests of Gateway API."""

import hashlib
import os
from collections import Counter

import grpc
import pytest
import websocket

from kcore.contracts.ingress import GRPCROUTES
from tests.lab.waiting import until_sync
from tests.support.kingress.gateways import WEB, filter_list, gateway, grant, https, route, rule
from tests.support.kingress.lab import HTTP, HTTPS, INGRESS, PATIENCE_S, Lab, ask, connect

covers = pytest.mark.routing
RED = '{name: colour, value: red}'
BIG = '{name: size, value: big}'


@pytest.fixture
def get(lab: Lab):
    return gateway(lab)


def weighted(**weights: int) -> dict:
    return {'backendRefs': [{'name': name, 'port': 80, 'weight': weight} for name, weight in weights.items()]}


@covers('HTTPRouteExactPathMatching', 'HTTPRoutePathMatchOrder', 'HTTPRouteMatching', 'HTTPRouteNamedRule')
def test_paths_match_by_specificity_not_by_order(lab: Lab, get):
    exact = rule('c', 'path: {type: Exact, value: /p}', 'path: {type: Exact, value: /only}') | {'name': 'named'}
    route(lab, rule('a', '/p/'), rule('b', '/p/q', 'path: {type: RegularExpression, value: "/n/[0-9]+"}'), exact)
    expected = {
        '/p': 'c',
        '/p/': 'a',
        '/p/qr': 'a',
        '/p/q': 'b',
        '/p/q/r': 'b',
        '/pq': 404,
        '/x/p': 404,
        '/only': 'c',
        '/only/': 404,
        '/Only': 404,
        '/n/12': 'b',
        '/n/12x': 404,
    }
    assert {url: get(url).outcome for url in expected} == expected


@covers('HTTPRouteHeaderMatching', 'HTTPRouteMethodMatching', 'HTTPRouteQueryParamMatching')
def test_path_wins_over_method_over_headers_over_query(lab: Lab, get):
    route(
        lab,
        rule('a', f'queryParams: [{RED}]', 'method: PUT'),
        rule('b', f'headers: [{RED}]', '/long'),
        rule('c', f'headers: [{RED}, {BIG}]', f'queryParams: [{RED}, {BIG}]', f'headers: [{RED}]'),
    )
    red = {'COLOUR': 'red'}
    both = {'Colour': 'red', 'Size': 'big'}
    for method, url, headers, expected in (
        ('GET', '/', {}, 404),
        ('GET', '/', {'colour': 'RED'}, 404),
        ('GET', '/?COLOUR=red', {}, 404),
        ('GET', '/?x&colour=r%65d', {}, 'a'),
        ('GET', '/?colour=red&size=big', {}, 'c'),
        ('GET', '/', red, 'b'),
        ('GET', '/?colour=red&size=big', red, 'b'),
        ('GET', '/', both, 'c'),
        ('PUT', '/', both, 'a'),
        ('PUT', '/long', both, 'b'),
    ):
        assert get(url, headers, method=method).outcome == expected, (method, url, headers)


@covers('HTTPRouteMatchingAcrossRoutes')
def test_routes_of_one_host_merge_and_the_older_wins_a_tie(lab: Lab, get):
    route(lab, rule('a'), name='first', hostnames=['x.test', 'y.test'])
    route(lab, rule('b', '/', '/b', f'headers: [{RED}]'), name='second', hostnames=['x.test'])
    assert [get(url).outcome for url in ('x.test/', 'x.test/b', 'y.test/b')] == ['a', 'b', 'a']
    assert get('x.test/', {'colour': 'red'}).outcome == 'b'


@covers('HTTPRouteInvalidBackendRefUnknownKind', 'HTTPRouteInvalidNonExistentBackendRef', 'HTTPRouteNoBackendRefs')
@covers('HTTPRoutePartiallyInvalidViaInvalidReferenceGrant')
@pytest.mark.usefixtures('stored_earlier')
def test_an_invalid_rule_answers_500_and_spares_the_others(lab: Lab, get):
    def to(**ref: str) -> dict:
        return {'backendRefs': [{'name': 'a', 'port': 80} | ref]}

    grant(lab, 'other/only-a', 'HTTPRoute', 'Service', target={'name': 'a'})
    unsupported = {'PartiallyInvalid': 'UnsupportedValue'}
    for bad, expected in (
        (to(kind='Bucket'), {'ResolvedRefs': 'InvalidKind'}),
        (to(name='none'), {'ResolvedRefs': 'BackendNotFound'}),
        (to(name='b', namespace='other'), {'ResolvedRefs': 'RefNotPermitted'}),
        ({}, {}),
        (rule(''), {}),
        (rule('a', extensionRef='name: auth'), unsupported),
        (to() | {'filters': [{'type': 'CORS'}]}, unsupported),
        (rule('a', requestHeaderModifier=r'set: [{name: x, value: "y\r\nz: 1"}]'), unsupported),
        (rule('a', requestHeaderModifier='set: [{name: Content-Length, value: "0"}]'), unsupported),
    ):
        assert route(lab, bad | {'matches': [{'path': {'value': '/bad'}}]}, to(namespace='other')) == [expected]
        assert (get('/bad').status, get('/').outcome) == (500, 'a')
    assert route(lab, rule('a', 'path: {type: RegularExpression, value: "("}')) == [{'Accepted': 'UnsupportedValue'}]


@covers('HTTPRouteWeight', 'HTTPRouteRequestHeaderModifierBackendWeights')
def test_weights_split_the_requests_of_one_connection(lab: Lab, get):
    split = weighted(a=3, b=1, c=0)
    for ref in split['backendRefs']:
        ref['filters'] = filter_list(requestHeaderModifier=f'set: [{{name: chosen, value: {ref["name"]}}}]')
    route(lab, split)
    with connect(**get.keywords) as sock:
        counts = Counter((seen := ask(sock).seen)['backend'] + seen['chosen'] for _ in range(400))
    assert counts == pytest.approx({'aa': 300, 'bb': 100}, abs=50)


@covers('HTTPRouteServiceTypes', 'HTTPRouteBackendProtocolH2C', 'HTTPRouteBackendProtocolWebSocket')
def test_backends_may_be_headless_and_speak_h2c_or_websocket(lab: Lab, get):
    lab.service('headless', lab.ports['b'], clusterIP='None', protocol='kubernetes.io/ws')
    lab.service('h2c', HTTP, address=INGRESS, protocol='kubernetes.io/h2c')
    lab.ingress('/ c')
    route(lab, rule('headless'), rule('h2c', '/h2c'))
    body = os.urandom(1_000_000)
    assert get('/h2c', method='POST', body=body).seen['sha'] == hashlib.sha256(body).hexdigest()
    assert any(known.shared for known in lab.controller._pool._connections.values())
    assert (get('/h2c', method='HEAD').outcome, get().outcome) == ('c', 'b')
    with connect(**get.keywords) as sock:
        ws = websocket.create_connection('ws://x.test/', socket=sock)
        ws.send('hello')
        assert ws.recv() == 'b: hello'


@covers('HTTPRouteRequestHeaderModifier', 'HTTPRouteBackendRequestHeaderModifier', 'HTTPRouteResponseHeaderModifier')
@covers('HTTPRouteBackendURLRewrite', 'HTTPRouteBackendRequestRedirect', 'HTTPRouteRewriteHost')
def test_filters_work_on_rules_and_on_backends(lab: Lab, get):
    edit = 'set: [{name: X-Set, value: new}], add: [{name: X-Add, value: more}], remove: [X-OLD]'
    edits = filter_list(requestHeaderModifier=edit, responseHeaderModifier=edit, urlRewrite='hostname: inner')
    for place in (
        lambda filters: rule('a' if filters is edits else '') | {'filters': filters},
        lambda filters: {'backendRefs': [{'name': 'a', 'port': 80, 'filters': filters}]},
    ):
        route(lab, place(edits))
        found = get('/', {'x-set': '1', 'x-add': '2', 'x-old': '3'})
        names = ('x-set', 'x-add', 'x-old', 'host')
        assert [found.seen.get(name) for name in names] == ['new', '2,more', None, 'inner']
        assert [found.headers[name] for name in names] == ['new', 'more', None, None]
        route(lab, place(filter_list(requestRedirect='hostname: y.test')))
        assert get('/p').headers['location'] == 'http://y.test/p'


@covers('HTTPRouteRewritePath', 'HTTPRouteRedirectPath')
def test_rewrites_and_redirects_replace_the_path_or_its_prefix(lab: Lab, get):
    for prefix, kind, new, expected in (
        ('/p/q', 'PrefixMatch', '/n', {'/p/q': '/n', '/p/q/': '/n/', '/p/q/a%2F?x': '/n/a%2F?x', '//%70/q/r': '/n/r'}),
        ('/p/', 'PrefixMatch', '/', {'/p': '/', '/p?x': '/?x', '/p/r': '/r'}),
        ('/', 'PrefixMatch', '/n/', {'/r': '/n/r'}),
        ('/p', 'FullPath', '/n', {'/p/r?x': '/n?x'}),
    ):
        path = f'hostname: y.test, path: {{type: Replace{kind}, replace{kind}: {new}}}'
        route(lab, rule('a', prefix, urlRewrite=path))
        assert {url: get(url).seen['target'] for url in expected} == expected
        route(lab, rule('', prefix, requestRedirect=path))
        assert {url: get(url).headers['location'].removeprefix('http://y.test') for url in expected} == expected


@covers('HTTPRouteRedirectHostAndStatus', 'HTTPRouteRedirectPort', 'HTTPRouteRedirectScheme', 'HTTPRoute303Redirect')
@covers('HTTPRouteRedirectPortAndScheme', 'HTTPRoute307Redirect', 'HTTPRoute308Redirect')
def test_a_redirect_takes_its_defaults_from_scheme_and_listener(lab: Lab):
    lab.certificate('x', 'x')
    get = gateway(lab, WEB, WEB | {'name': 'more', 'port': 18081}, https('x', {'name': 'x'}))
    cases = (
        ('hostname: z', {}, '302 http://z'),
        ('hostname: z', {'port': 18081}, '302 http://z:18081'),
        ('hostname: z', {'tls': 'x'}, '302 https://z'),
        ('hostname: z, scheme: http', {'tls': 'x'}, '302 http://z'),
        ('hostname: z, scheme: https, port: 443', {}, '302 https://z'),
        ('scheme: https', {}, f'302 https://x:{HTTPS}'),
        *((f'port: 8083, statusCode: {code}', {}, f'{code} http://x:8083') for code in (301, 303, 307, 308)),
    )
    route(lab, *(rule('', f'/{n}', requestRedirect=case[0]) for n, case in enumerate(cases)))
    for n, (_, where, expected) in enumerate(cases):
        found = get(f'x:1/{n}?q', **where)
        assert f'{found.status} {found.headers["location"]}' == f'{expected}/{n}?q'


@covers('HTTPRouteRequestMirror', 'HTTPRouteRequestMultipleMirrors', 'HTTPRouteRequestPercentageMirror')
def test_mirrors_get_their_share_and_a_silent_one_delays_no_client(lab: Lab, get, raw):
    def mirrored(path: str, **shares: str) -> dict:
        specs = (f'backendRef: {{name: {name}, port: 80}}, {share}' for name, share in shares.items())
        return rule('a', path) | {'filters': [filter_list(requestMirror=spec)[0] for spec in specs]}

    some = mirrored('/some', b='percent: 50', c='fraction: {numerator: 0, denominator: 2}')
    route(lab, mirrored('/', b='', c='', raw=''), some)
    body = os.urandom(600_000)
    assert get(method='POST', body=body).outcome == 'a'
    until_sync(lambda: len(lab.requests) == 3)
    assert {r['backend']: r['sha'] for r in lab.requests} == dict.fromkeys('abc', hashlib.sha256(body).hexdigest())
    lab.requests.clear()
    assert {get('/some').outcome for _ in range(100)} == {'a'}
    assert Counter(r['backend'] for r in lab.requests) == pytest.approx({'a': 100, 'b': 50}, abs=30)


@covers('HTTPRouteTimeoutRequest', 'HTTPRouteTimeoutBackendRequest')
def test_timeouts_end_a_request_with_504_and_zero_turns_them_off(lab: Lab, get, raw):
    for field in ('request', 'backendRequest'):
        route(lab, rule('raw') | {'timeouts': {field: '20ms'}}, rule('a', '/a') | {'timeouts': {field: '0s'}})
        assert (get().status, get('/a').outcome) == (504, 'a')


@covers('HTTPRouteCORS')
def test_cors_answers_preflights_for_allowed_origins_only(lab: Lab, get):
    def granted(origin: str, method: str) -> dict:
        asked = {'Origin': origin, 'Access-Control-Request-Method': 'PUT', 'Access-Control-Request-Headers': 'x-one'}
        headers = get('/', asked, method=method).headers.items()
        return {name.removeprefix('access-control-'): value for name, value in headers if name.startswith('access')}

    allow = 'allowOrigins: ["https://*.x.test"], allowMethods: [GET, PUT], allowHeaders: ["*"], allowCredentials: true'
    route(lab, rule('a', cors=allow))
    simple = {'allow-origin': 'https://p.q.x.test', 'allow-credentials': 'true'}
    more = {'allow-methods': 'GET, PUT', 'allow-headers': 'x-one', 'max-age': '5'}
    assert granted('https://p.q.x.test', 'OPTIONS') == simple | more
    assert not lab.requests
    assert granted('https://p.q.x.test', 'GET') == simple
    assert granted('https://p.x.test.evil', 'OPTIONS') == granted('https://p-x.test', 'GET') == {}


@covers('GRPCExactMethodMatching', 'GRPCRouteHeaderMatching', 'GRPCRouteListenerHostnameMatching', 'GRPCRouteWeight')
@covers('GRPCRouteNamedRule', 'GRPCRouteRequestHeaderModifier')
def test_grpc_routes_match_host_service_method_and_metadata(lab: Lab, grpc_servers):
    def call(method: str, host='api.x.test', **metadata: str) -> str:
        options = [('grpc.enable_http_proxy', 0), ('grpc.default_authority', host)]
        with grpc.insecure_channel(f'{address}:{HTTP}', options) as channel:
            done = channel.unary_unary(method).future(b'', PATIENCE_S, [*metadata.items()])
            return done.code().name if done.exception() else done.result().decode()

    address = gateway(lab, WEB | {'hostname': '*.x.test'}).keywords['address']
    assert route(
        lab,
        rule('g1', 'method: {service: p.S}', 'method: {method: Ping}') | {'name': 'named'},
        rule('g2', 'method: {service: p.S, method: Two}', f'method: {{service: p.S}}, headers: [{RED}]'),
        rule('g1', 'method: {service: p.Tag}', requestHeaderModifier='set: [{name: tag, value: "!"}]'),
        rule('', 'method: {service: p.Split}') | weighted(g1=1, g2=1, a=0),
        kind=GRPCROUTES,
    ) == [{}]
    expected = {'/p.S/One': 'g1', '/p.S/Two': 'g2', '/p.T/Ping': 'g1', '/p.Tag/X': 'g1!', '/p.T/One': 'UNIMPLEMENTED'}
    assert {method: call(method) for method in expected} == expected
    assert (call('/p.S/One', colour='red'), call('/p.S/One', 'y.test')) == ('g2', 'UNIMPLEMENTED')
    assert {call('/p.Split/X') for _ in range(30)} == {'g1', 'g2'}
