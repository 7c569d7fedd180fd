"""What cannot be served as written is closed, and a tenant's objects do not lead into other namespaces."""

import socket

import pytest

from kcore.contracts.ingress import INGRESSES
from kcore.meta.gvk import NAMESPACES, SERVICES
from tests.support.kingress.gateways import gateway, https, route, rule
from tests.support.kingress.lab import NGINX, PODS, Lab, fetch, rules, to

REGEX = {'use-regex': 'true'}
CLOSING = {
    NGINX + 'configuration-snippet': 'deny all;', NGINX + 'auth-snippet': 'x', NGINX + 'stream-snippet': 'x',
    NGINX + 'modsecurity-snippet': 'x', NGINX + 'enable-modsecurity': 'true', NGINX + 'enable-owasp-core-rules': 'true',
    NGINX + 'proxy-ssl-verify': 'on', NGINX + 'auth-secret': 'users', NGINX + 'auth-signin': 'https://x.test',
    NGINX + 'whitelist-source-ranges': '10.0.0.0/8',
    NGINX + 'force-ssl-redirect': 'yes', NGINX + 'ssl-redirect': 'yes', NGINX + 'use-regex': 'yes',
    NGINX + 'rewrite-target': '/$unknown', NGINX + 'upstream-vhost': 'a\nb', NGINX + 'permanent-redirect': '$unknown',
    'ingress.kubernetes.io/auth-type': 'basic', 'traefik.ingress.kubernetes.io/router.middlewares': 'auth@file',
    'nginx.org/basic-auth-secret': 'users', 'haproxy.org/allow-list': '10.0.0.0/8', 'konghq.com/plugins': 'key-auth',
    NGINX + 'mirror-target': 'http://x.test', NGINX + 'custom-http-errors': '404', NGINX + 'custom-headers': 'a/b',
    NGINX + 'ssl-ciphers': 'HIGH', NGINX + 'proxy-http-version': '1.0', NGINX + 'backend-protocol': 'FCGI',
    NGINX + 'global-rate-limit': '5', NGINX + 'limit-rsp': '5', NGINX + 'limit-rps': '5r/s', NGINX + 'canary': 'yes',
    NGINX + 'upstream-hash-by': '$unknown', NGINX + 'server-alias': '~^x', NGINX + 'proxy-cookie-path': '~a b',
    NGINX + 'proxy-cookie-domain': 'one', NGINX + 'proxy-ssl-secret': 'other/any', 'konghq.com/strip-path': 'true',
    'traefik.ingress.kubernetes.io/router.entrypoints': 'internal', 'haproxy.org/rate-limit-requests': '5',
    'alb.ingress.kubernetes.io/actions.b': '{}', 'ingress.kubernetes.io/rewrite-target': '/',
}  # fmt: skip
HARMLESS = {
    NGINX + 'configuration-snippet': ' ', NGINX + 'enable-modsecurity': 'false', NGINX + 'ssl-passthrough': 'false',
    NGINX + 'proxy-ssl-verify': 'off', NGINX + 'enable-global-auth': 'true', NGINX + 'limit-allowlist': '10.0.0.0/8',
    NGINX + 'auth-realm': 'Staff', NGINX + 'cors-allow-origin': '*', NGINX + 'proxy-ssl-verify-depth': '2',
    NGINX + 'satisfy': 'any', NGINX + 'modsecurity-transaction-id': '$request_id', NGINX + 'secure-backends': 'true',
    'example.com/author': 'me', 'alb.ingress.kubernetes.io/auth-type': 'none',
    NGINX + 'limit-rate': '100', NGINX + 'proxy-ssl-ciphers': 'HIGH', NGINX + 'proxy-http-version': '1.1',
    NGINX + 'canary-weight': '0', NGINX + 'affinity': 'none', NGINX + 'use-port-in-redirects': 'true',
    NGINX + 'proxy-cookie-path': 'off', NGINX + 'proxy-redirect-from': 'off', NGINX + 'enable-rewrite-log': 'true',
    NGINX + 'proxy-buffering': 'off', 'konghq.com/strip-path': 'true',
}  # fmt: skip


def outcomes(*urls: str) -> list:
    return [fetch(url).outcome for url in urls]


def test_an_unsupported_protection_makes_its_paths_answer_503_and_no_others(lab: Lab):
    for number, note in enumerate(CLOSING.items()):
        lab.put(INGRESSES, f'i{number}', {'rules': rules(f'/{number}/ b')}, annotations=dict([note]))
    lab.put(INGRESSES, 'harmless', {'rules': rules('/harmless c')}, annotations=HARMLESS)
    lab.ingress('/ a')
    assert {name: fetch(f'/{number}/x').outcome for number, name in enumerate(CLOSING)} == dict.fromkeys(CLOSING, 503)
    assert outcomes('/', '/harmless') == ['a', 'c']
    assert lab.warned('InvalidAnnotation', 'configuration-snippet: the built-in ingress cannot apply it')


def test_an_annotation_that_is_not_applied_closes_the_ingress_once_another_gives_it_an_effect(lab: Lab):
    lab.certificate('client', 'client.test')
    lab.secret('users', {'auth': b'sha:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI='})
    logins = {'auth-type': 'basic', 'auth-secret': 'users', 'auth-url': 'http://b.default.svc'}
    for name, value, others in (
        ('limit-rate', '100', {'proxy-buffering': 'on'}),
        ('proxy-ssl-protocols', 'TLSv1.3', {'proxy-ssl-secret': 'client'}),
        ('satisfy', 'any', logins),
    ):
        lab.ingress('/ a', nginx=others)
        assert fetch().status != 503
        lab.ingress('/ a', nginx=others | {name: value})
        assert fetch().status == 503
        assert lab.warned('InvalidAnnotation', f'{NGINX}{name}: ')


def test_an_unsupported_protection_of_a_whole_host_blocks_the_host_for_its_namespace(lab: Lab):
    lab.ingress('x.test/open a', 'y.test/ a', '/ a', name='open')
    lab.ingress('x.test/theirs b', name='other/theirs')
    for name in ('server-snippet', 'auth-tls-secret', 'auth-tls-verify-client', 'ssl-passthrough'):
        lab.ingress('x.test/app b', nginx={name: 'true'})
        found = outcomes('x.test/app', 'x.test/open', 'x.test/admin', 'x.test/theirs', 'y.test/')
        assert found == [503, 503, 503, 'b', 'a'], name


def test_the_requests_of_a_refused_pattern_do_not_fall_to_an_open_rule(lab: Lab):
    lab.ingress('/ a', '/admin/public/pictures c', name='open')
    lab.ingress('/admin/(?!login) b ImplementationSpecific', nginx=REGEX | {'whitelist-source-range': '192.0.2.1'})
    assert outcomes('/admin/users', '/ADMIN/users', '/admin/public/pictures', '/shop') == [503, 503, 'c', 'a']


@pytest.mark.usefixtures('stored_earlier')
def test_the_requests_of_an_invalid_match_do_not_fall_to_an_open_rule(lab: Lab):
    get = gateway(lab)
    route(lab, rule('a'), rule('a', '/admin'), name='open')
    many = [rule('b', *(f'/admin/{n}' for n in range(64)))] * 2
    for bad in (
        [rule('b', 'path: {type: RegularExpression, value: "/admin/(?!login).*"}')],
        [rule('b', 'path: {value: /admin}, headers: [{type: RegularExpression, name: x, value: "(?!y)"}]')],
        [*many, rule('b', '/admin/users')],
    ):
        route(lab, *bad)
        assert (get('/admin/users', {'x': '1'}).outcome, get('/shop').outcome) == (500, 'a')


def test_the_host_of_an_unusable_listener_does_not_fall_to_a_wider_listener(lab: Lab):
    lab.certificate('all', '*.x.test')
    get = gateway(lab, https('*.x.test', {'name': 'all'}), https('admin.x.test', {'name': 'missing'}))
    route(lab, rule('a'), parents=[{'sectionName': 'x.test'}])
    assert [get(f'{host}/', tls=host).outcome for host in ('shop.x.test', 'admin.x.test')] == ['a', 404]


def test_an_external_name_is_no_backend_by_default(lab: Lab):
    lab.put(SERVICES, 'alias', {'type': 'ExternalName', 'externalName': 'b.other.svc.cluster.local'})
    lab.ingress('x.test/ alias', defaultBackend=to('alias'))
    assert outcomes('x.test/', 'y.test/') == [503, 503]
    assert lab.warned('RefNotPermitted', 'kubeling.dev/ingress-external-names=true')
    lab.put(SERVICES, 'alias', {'type': 'ExternalName', 'externalName': PODS})
    get = gateway(lab)
    ref = {'name': 'alias', 'port': lab.ports['b']}
    mirrored = rule('a', '/mirror', requestMirror=f'backendRef: {ref}')
    for refused in ({'backendRefs': [ref]}, mirrored):
        assert route(lab, refused) == [{'ResolvedRefs': 'RefNotPermitted'}]
    route(lab, {'backendRefs': [ref]}, mirrored)
    assert (get().outcome, get('/mirror').outcome) == (500, 'a')
    assert [seen['backend'] for seen in lab.requests] == ['a']


def test_allowed_external_names_work_but_not_for_the_machines_own_loopback(lab: Lab):
    lab.put(NAMESPACES, 'allowed', annotations={'kubeling.dev/ingress-external-names': 'true'})
    with socket.create_server(('127.0.0.1', 0)) as private:
        for name, port, expected in (
            (PODS, lab.ports['a'], 'a'),
            ('b.other.svc.cluster.local', 80, 'b'),
            ('localhost', private.getsockname()[1], 502),
        ):
            lab.put(SERVICES, 'allowed/outside', {'type': 'ExternalName', 'externalName': name})
            lab.ingress(name='allowed/front', defaultBackend=to('outside', port))
            assert fetch().outcome == expected
    lab.put(NAMESPACES, 'allowed')
    lab.keep(NAMESPACES, 'allowed')
    assert fetch().outcome == 503


def test_a_namespace_without_a_rule_for_a_host_does_not_replace_its_certificate(lab: Lab):
    trust = lab.certificate('other/own', 'x.test', '*.y.test')
    lab.certificate('rogue', 'x.test', 'shop.y.test')
    lab.ingress('mine.test/ a', tls=[{'hosts': ['x.test', 'shop.y.test'], 'secretName': 'rogue'}])
    own = [{'hosts': ['x.test', '*.y.test'], 'secretName': 'own'}]
    lab.ingress('x.test/ b', '*.y.test/ b', name='other/front', tls=own)
    assert [fetch(f'{host}/', tls=host, trust=trust).outcome for host in ('x.test', 'shop.y.test')] == ['b', 'b']


def test_the_source_ranges_in_the_annotation_of_a_gateways_service_are_enforced(lab: Lab):
    ranges = {'service.beta.kubernetes.io/load-balancer-source-ranges': f'192.0.2.0/24, {PODS}/32'}
    get = gateway(lab, infrastructure={'annotations': ranges})
    route(lab, rule('a'))
    assert get(source=PODS).outcome == 'a'
    with pytest.raises(ConnectionError):
        get()
