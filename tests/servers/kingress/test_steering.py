"""The annotations that limit clients, choose endpoints or rewrite responses, and those of other controllers."""

import ssl

import pytest
import websocket

from kcore.contracts.ingress import CONTROLLER, INGRESSCLASSES, INGRESSES
from kcore.meta.gvk import SERVICES
from kcore.network.pem_files import as_file
from kingress.routing import certificates
from tests.lab.waiting import until_sync
from tests.support.kingress.lab import NGINX, PODS, Lab, connect, fetch, receive, reply, rules

GET = b'GET / HTTP/1.1\r\nHost: x.test\r\n\r\n'
TRAEFIK = 'traefik.ingress.kubernetes.io/'
TLS = [{'hosts': ['x.test']}]


def test_a_rate_limit_counts_each_client_and_outlives_a_change_of_the_rules(lab: Lab):
    notes = {'limit-rpm': '1', 'limit-burst-multiplier': '2'}
    lab.ingress('/ a', nginx=notes)
    assert [fetch().outcome for _ in range(4)] == ['a', 'a', 'a', 503]
    lab.ingress('/ b', nginx=notes)
    assert (fetch().outcome, fetch(source=PODS).outcome) == (503, 'b')
    lab.ingress('/ b', nginx=notes | {'limit-whitelist': '127.0.0.0/8'})
    assert fetch().outcome == 'b'


def test_a_client_has_its_slot_again_after_a_response_a_hang_up_and_a_websocket(lab: Lab, raw):
    lab.ingress('/ raw', '/a a', nginx={'limit-connections': '1'})
    with connect() as client:
        client.sendall(GET)
        backend = raw()
        receive(backend, b'\r\n\r\n')
        backend.sendall(b'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n1')
        receive(client, b'1')
        assert (fetch('/a').outcome, fetch('/a', source=PODS).outcome) == (503, 'a')
        backend.sendall(b'2')
        receive(client, b'2')
        assert fetch('/a').outcome == 'a'
        client.sendall(GET)
        raw()
    until_sync(lambda: fetch('/a').outcome == 'a')
    with connect() as sock:
        websocket.create_connection('ws://x.test/a', socket=sock)
        assert fetch('/a').outcome == 503
    until_sync(lambda: fetch('/a').outcome == 'a')


@pytest.mark.parametrize(
    ('notes', 'count'),
    [
        ({}, 1),
        ({'upstream-hash-by-subset': 'true', 'upstream-hash-by-subset-size': '2'}, 2),
        ({'service-upstream': 'true'}, 3),
    ],
)
def test_a_hash_keeps_a_key_with_its_endpoints(lab: Lab, notes, count):
    lab.service('many', *(lab.ports[name] for name in 'abc'))
    lab.ingress('/ many', nginx={'upstream-hash-by': '$arg_user', **notes})
    for url in ('/?user=1', '/'):
        assert len({fetch(url).outcome for _ in range(6)}) == count
    assert len({fetch(f'/?user={number}').outcome for number in range(25)}) > 1


def test_a_persistent_session_moves_only_when_its_endpoint_goes(lab: Lab):
    lab.service('many', lab.ports['a'])
    notes = {'affinity-mode': 'persistent', 'session-cookie-domain': 'x.test', 'session-cookie-secure': 'true'}
    lab.ingress('/app many', nginx={'affinity': 'cookie', **notes})
    cookies = [fetch('/app').headers['set-cookie'].partition('; ') for _ in range(15)]
    assert cookies[0][2] == 'Path=/app; Domain=x.test; HttpOnly; Secure'
    lab.service('many', *(lab.ports[name] for name in 'abc'))
    lab.settle()
    assert {fetch('/app', {'Cookie': cookie}).outcome for cookie, _, _ in cookies} == {'a'}
    lab.service('many', *(lab.ports[name] for name in 'bbc'))
    lab.settle()
    moved = fetch('/app', {'Cookie': cookies[0][0]})
    again = fetch('/app', {'Cookie': moved.headers['set-cookie'].partition(';')[0]})
    assert (again.outcome, again.headers['set-cookie']) == (moved.outcome, None)


def test_the_default_backend_answers_while_the_service_is_missing_or_has_no_endpoint(lab: Lab):
    lab.ingress('/ late', nginx={'default-backend': 'c', 'denylist-source-range': PODS})
    seen = fetch('/', {'Accept': 'text/html', 'X-Code': '200'}).seen
    assert [seen[key] for key in ('backend', 'x-code', 'x-format', 'x-service-name')] == [
        *('c', '503', 'text/html', 'late')
    ]
    assert fetch(source=PODS).status == 403
    for ready, expected in ((True, 'a'), (False, 'c')):
        lab.service('late', lab.ports['a'], ready=ready)
        lab.settle()
        assert fetch().outcome == expected


def test_a_backend_that_is_no_service_gets_503_or_the_default_backend(lab: Lab):
    bucket = {'resource': {'apiGroup': 'x.test', 'kind': 'Bucket', 'name': 'files'}}
    for notes, expected in (({}, 503), ({'default-backend': 'c'}, 'c')):
        lab.ingress(defaultBackend=bucket, nginx=notes)
        assert fetch().outcome == expected
    assert lab.warned('InvalidKind', 'only Services can be backends')


def test_a_secret_with_only_an_authority_gives_the_proxy_no_client_certificate(lab: Lab):
    lab.secret('ca', {'ca.crt': certificates.self_signed('ca', ['ca.test'])[0]})
    lab.ingress('/ secure', nginx={'backend-protocol': 'HTTPS', 'proxy-ssl-secret': 'ca'})
    assert fetch().outcome == 'secure'


def test_an_alias_has_the_rules_protections_and_certificate_of_its_host_and_takes_no_other_host(lab: Lab):
    trust = lab.certificate('x', 'x.test', 'y.test')
    lab.ingress('taken.test/only b', name='other/front')
    lab.ingress('x.test/admin c', name='admin', nginx={'allowlist-source-range': PODS})
    notes = {'server-alias': 'y.test, *.z.test, taken.test', 'ssl-redirect': 'true'}
    lab.ingress('x.test/ a', nginx=notes, tls=[{'hosts': ['x.test'], 'secretName': 'x'}])
    expected = {'y.test/': 308, 'w.z.test/': 308, 'y.test/admin': 403, 'taken.test/': 404}
    assert {url: fetch(url).outcome for url in expected} == expected
    assert fetch('y.test/', tls='y.test', trust=trust).outcome == 'a'


def test_redirects_and_cookies_of_the_backend_are_rewritten_as_by_nginx(lab: Lab, raw):
    notes = {'proxy-redirect-from': 'http://inner/', 'proxy-redirect-to': 'https://$host/out/'}
    lab.ingress('/ raw', nginx=notes | {'proxy-cookie-domain': 'Inner.test x.test', 'proxy-cookie-path': '/a/ /b/'})
    unchanged = 'path=/a/; Domain=sub.inner.test; Path=/x/a/'
    with connect() as client:
        client.sendall(GET)
        backend = raw()
        receive(backend, b'\r\n\r\n')
        backend.sendall(
            b'HTTP/1.1 204 No Content\r\nLocation: http://inner/x\r\nRefresh: 3; url=http://inner/y\r\n'
            b'Set-Cookie: a=1; domain=.inner.TEST; path=/a/c; HttpOnly\r\nSet-Cookie: %b\r\n\r\n' % unchanged.encode()
        )
        found = reply(client).headers
    assert (found['location'], found['refresh']) == ('https://x.test/out/x', '3; url=https://x.test/out/y')
    assert found.get_all('set-cookie') == ['a=1; domain=.x.test; path=/b/c; HttpOnly', unchanged]


def test_a_fixed_connection_header_prevents_an_upgrade(lab: Lab, raw):
    lab.ingress('/ raw', nginx={'connection-proxy-header': 'keep-alive'})
    with connect() as client:
        client.sendall(b'GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
        assert b'Upgrade' not in receive(raw(), b'\r\n\r\n')


def test_with_satisfy_any_a_listed_address_needs_no_log_in_and_cannot_forge_its_headers(lab: Lab):
    lab.secret('users', {'auth': b'sha:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI='})
    basic = {'satisfy': 'any', 'auth-type': 'basic', 'auth-secret': 'users'}
    lab.ingress('/ a', nginx=basic | {'allowlist-source-range': PODS})
    login = {'Authorization': 'Basic c2hhOng='}
    assert [fetch(source=PODS).outcome, fetch().outcome, fetch('/', login).outcome] == ['a', 401, 'a']
    lab.ingress('/ a', nginx=basic | {'denylist-source-range': PODS})
    assert fetch().outcome == 401
    notes = {'satisfy': 'any', 'auth-url': 'http://b.default.svc', 'auth-response-headers': 'X-User'}
    lab.ingress('/ a', nginx=notes | {'allowlist-source-range': PODS})
    assert 'x-user' not in fetch('/', {'X-User': 'root'}, source=PODS).seen


def test_a_backend_gets_the_client_certificate_and_the_server_name(lab: Lab, raw):
    names = []
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=lab.certificate('client', 'client.test').decode())
    context.sni_callback = lambda sock, name, context: names.append(name)
    with as_file(certificates.self_signed('backend', ['another.test'])) as path:
        context.load_cert_chain(path)
    notes = {'proxy-ssl-secret': 'default/client', 'proxy-ssl-name': 'inner.test', 'proxy-ssl-server-name': 'on'}
    lab.ingress('/ raw', nginx={'backend-protocol': 'HTTPS', **notes})
    with connect() as client:
        client.sendall(GET)
        with context.wrap_socket(raw(), server_side=True) as backend:
            assert (names, backend.getpeercert()['subjectAltName']) == (['inner.test'], (('DNS', 'client.test'),))


def foreign(lab: Lab, annotations: dict, class_name='traefik', line='x.test/ a') -> None:
    spec = {'ingressClassName': class_name, 'rules': rules(line), 'tls': TLS}
    lab.put(INGRESSES, 'front', spec, annotations=annotations)
    lab.settle()


@pytest.fixture
def traefik(lab: Lab):
    lab.put(INGRESSCLASSES, 'traefik', {'controller': CONTROLLER})


@pytest.mark.usefixtures('traefik')
def test_the_schemes_and_redirects_of_other_controllers_are_applied(lab: Lab):
    lab.ingress('/ c', name='open')
    for key, value, expected in (
        (TRAEFIK + 'router.entrypoints', 'websecure', [404, 'a']),
        (TRAEFIK + 'router.entrypoints', 'web', ['a', 404]),
        (TRAEFIK + 'router.entrypoints', 'web, websecure', ['a', 'a']),
        (TRAEFIK + 'router.tls', 'true', [404, 'a']),
        (TRAEFIK + 'router.observability.tracing', 'true', ['a', 'a']),
        ('kubernetes.io/ingress.allow-http', 'false', [404, 'a']),
        ('kubernetes.io/ingress.allow-http', 'true', ['a', 'a']),
        ('alb.ingress.kubernetes.io/listen-ports', '[{"HTTPS": 443}]', [404, 'a']),
        ('alb.ingress.kubernetes.io/ssl-redirect', '443', [308, 'a']),
        ('ingress.kubernetes.io/ssl-redirect', 'true', [308, 'a']),
    ):
        foreign(lab, {key: value})
        assert [fetch('x.test/', tls=name).outcome for name in ('', 'x.test')] == expected, (key, value)


@pytest.mark.usefixtures('traefik')
def test_another_controllers_annotation_counts_unless_the_ingress_is_written_for_ingress_nginx(lab: Lab):
    steering = {TRAEFIK + 'router.priority': '5'}
    both = steering | {NGINX + 'ssl-redirect': 'false'}
    for class_name, annotations, expected in (
        ('traefik', both, 503),
        ('kubeling', steering, 503),
        ('kubeling', both, 'a'),
        ('nginx', steering | {'ingress.kubernetes.io/proxy-body-size': '0'}, 413),
        ('nginx', {'nginx.org/client-max-body-size': '5m'}, 'a'),
    ):
        foreign(lab, annotations, class_name)
        found = fetch('x.test/', method='POST', body=b'x' * (2 << 20), tls='x.test')
        assert found.outcome == expected, (class_name, annotations)


@pytest.mark.usefixtures('traefik')
def test_a_pattern_of_another_controller_does_not_fall_to_an_open_rule(lab: Lab):
    lab.ingress('x.test/ c', name='open')
    foreign(lab, {TRAEFIK + 'router.pathmatcher': 'PathRegexp'}, line='x.test/admin/.* a ImplementationSpecific')
    assert (fetch('x.test/admin/users').outcome, fetch('x.test/shop').outcome) == (503, 'c')


@pytest.mark.usefixtures('traefik')
def test_a_protection_on_the_service_closes_the_ingress_of_another_controllers_class(lab: Lab):
    lab.service('guarded', lab.ports['a'])
    foreign(lab, {}, line='x.test/ guarded')
    spec = {'ports': [{'name': 'web', 'port': 80}]}
    for annotations, expected in (({TRAEFIK + 'service.middlewares': 'auth@file'}, 503), ({}, 'a')):
        lab.put(SERVICES, 'guarded', spec, annotations=annotations)
        lab.settle()
        assert fetch('x.test/').outcome == expected
        assert lab.warned('InvalidAnnotation', 'service.middlewares of Service guarded')
