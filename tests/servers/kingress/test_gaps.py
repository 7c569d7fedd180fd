"""A strict run fails for what passes the built-in ingress and would not pass ingress-nginx."""

import ssl

import httpx
import pytest
import websocket

from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.contracts.ingress import CONTROLLER, INGRESSCLASSES
from kcore.env import Env
from kingress.routing import nginx
from kubeling.gaps import GapPolicy, GapReport
from tests.support.kingress.gateways import gateway, route, rule
from tests.support.kingress.lab import HTTP, HTTPS, INGRESS, PATIENCE_S, Lab, connect, fetch, receive, reply

FRONT = 'Ingress default/front'
MIB = 1 << 20
CHUNKED_POST = b'POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n'
REQUESTS = {
    'a body at the limit': ({}, {'body': b'x' * MIB}, None),
    'a larger body': ({}, {'body': b'x' * (MIB + 1)}, nginx.LARGE_BODY),
    'chunks at the limit': ({}, {'body': [b'x' * MIB]}, None),
    'larger chunks': ({}, {'body': [b'x' * MIB, b'x']}, nginx.LARGE_BODY),
    'a raised limit': ({'proxy-body-size': '2m'}, {'body': b'x' * (MIB + 1)}, None),
    'no limit': ({'proxy-body-size': '0'}, {'body': [b'x' * MIB, b'x']}, None),
    'a request line at the limit': ({}, {'url': '/' + 'x' * 8175}, None),
    'a longer request line': ({}, {'url': '/' + 'x' * 8176}, nginx.LONG_LINE),
    'headers at the limit': ({}, {'headers': dict.fromkeys('abc', 'x' * 8187)}, None),
    'a longer header': ({}, {'headers': {'a': 'x' * 8188}}, nginx.LONG_LINE),
    'many long headers': ({}, {'headers': dict.fromkeys('abcde', 'x' * 7000)}, nginx.LONG_LINE),
    'an underscore in a value': ({}, {'headers': {'cookie': '_a=b:c_d'}}, None),
    'an underscore in a name': ({}, {'headers': {'cookie': '_a=b', 'api_key': 'x'}}, nginx.UNDERSCORE_IN_NAME),
    'harmless annotations': ({'enable-access-log': 'false', 'limit-rps': '0', 'proxy-http-version': '1.1'}, {}, None),
}


@pytest.fixture
def report(lab: Lab, tmp_path, monkeypatch):
    """Reads the gaps that the proxy has recorded in this test."""
    env = Env.real()
    monkeypatch.setattr(lab.controller, 'gaps', GapRecorder(env, tmp_path / 'manager-1' / 'ingress-1'))

    def read() -> GapReport:
        found = GapReport()
        found.add_cluster(env.disk, tmp_path)
        return found

    return read


def failures(report: GapReport) -> dict[str, str]:
    """The cases for which a strict run fails, each with its subject."""
    cases = report.cases.get(Gap.INGRESS, {})
    assert GapPolicy(is_strict=True).fails(report) == bool(cases)
    return cases


@pytest.mark.parametrize(('annotations', 'sent', 'case'), REQUESTS.values(), ids=REQUESTS)
def test_a_request_that_nginx_refuses_or_changes_is_served_and_reported(lab: Lab, report, annotations, sent, case):
    lab.ingress('/ a', nginx=annotations)
    assert fetch(method='POST', **sent).outcome == 'a'
    assert failures(report()) == ({case: FRONT} if case else {})


@pytest.mark.parametrize(
    ('annotations', 'size', 'is_gap'), [({}, 4000, False), ({}, 4096, True), ({'proxy-buffer-size': '8k'}, 4096, False)]
)
def test_response_headers_beyond_nginxs_buffer_are_reported(lab: Lab, raw, report, *, annotations, size, is_gap):
    lab.ingress('/ raw', nginx=annotations)
    with connect() as client:
        client.sendall(b'GET / HTTP/1.1\r\nHost: x\r\n\r\n')
        backend = raw()
        receive(backend, b'\r\n\r\n')
        backend.sendall(b'HTTP/1.1 204 No Content\r\nSet-Cookie: %b\r\n\r\n' % (b'x' * size))
        assert reply(client).status == 204
    assert failures(report()) == ({nginx.LARGE_RESPONSE_HEAD: FRONT} if is_gap else {})


@pytest.mark.parametrize(('buffering', 'cases'), [('on', {nginx.STREAMED_UPLOAD: FRONT}), ('off', {})])
def test_an_upload_that_goes_on_after_the_response_has_begun_is_reported(lab: Lab, raw, report, buffering, cases):
    lab.ingress('/ raw', nginx={'proxy-request-buffering': buffering})
    with connect() as client:
        client.sendall(CHUNKED_POST + b'4\r\nping\r\n')
        backend = raw()
        receive(backend, b'ping\r\n')
        backend.sendall(b'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npong\r\n')
        receive(client, b'pong\r\n')
        client.sendall(b'4\r\nmore\r\n')
        receive(backend, b'more\r\n')
    assert failures(report()) == cases


@pytest.mark.parametrize(
    ('annotations', 'silences', 'is_gap'),
    [({}, (40, 40), False), ({}, (61,), True), ({'proxy-read-timeout': '3600'}, (61,), False)],
)
def test_a_websocket_that_is_used_after_a_long_silence_is_reported(lab: Lab, report, annotations, silences, is_gap):
    lab.ingress('/ a', nginx=annotations)
    with connect() as sock:
        ws = websocket.create_connection('ws://x.test/', socket=sock)
        for seconds in silences:
            lab.tick(seconds)
            assert not failures(report())
            ws.send('hello')
            assert ws.recv() == 'a: hello'
    assert failures(report()) == ({nginx.IDLE_WEBSOCKET: FRONT} if is_gap else {})


def test_the_class_nginx_has_no_gap_where_it_enforces_the_limit(lab: Lab, report):
    lab.ingress('/ a', ingressClassName='nginx')
    assert fetch(method='POST', body=[b'x' * MIB, b'x']).status == 413
    assert fetch('/', {'api_key': 'x'}).outcome == 'a'
    assert not failures(report())


def test_http2_is_reported_only_without_tls(lab: Lab, report):
    trust = ssl.create_default_context(cadata=lab.certificate('any', INGRESS).decode())
    lab.ingress('/ a', tls=[{'secretName': 'any'}])
    with httpx.Client(http1=False, http2=True, verify=trust, trust_env=False, timeout=PATIENCE_S) as client:
        assert client.get(f'https://{INGRESS}:{HTTPS}/').status_code == 200
        assert not failures(report())
        assert client.get(f'http://{INGRESS}:{HTTP}/').status_code == 200
    assert failures(report()) == {nginx.PLAIN_HTTP2: FRONT}


def test_routes_and_the_classes_of_other_controllers_are_not_held_to_the_limits_of_nginx(lab: Lab, report):
    lab.put(INGRESSCLASSES, 'traefik', {'controller': CONTROLLER})
    lab.ingress('/ a', '/a+b a', ingressClassName='traefik')
    through_gateway = gateway(lab)
    route(lab, rule('a'))
    for get in (fetch, through_gateway):
        assert get('/', {'api_key': 'x'}).outcome == 'a'
    assert not report().cases
    lab.ingress('/ a', ingressClassName='traefik', nginx={'enable-cors': 'true'})
    assert fetch('/', {'api_key': 'x'}).outcome == 'a'
    assert failures(report()) == {nginx.UNDERSCORE_IN_NAME: FRONT}
