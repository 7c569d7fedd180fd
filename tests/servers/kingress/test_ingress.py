"""Ingress objects, classes and annotations. Marks name the features of ingress-controller-conformance."""

import base64
import socket
import ssl
from collections import Counter

import pytest

from kcore.contracts.balancer import INGRESS_CLIENT, entries_of
from kcore.contracts.ingress import INGRESSCLASSES, INGRESSES
from kcore.contracts.machines import ROLE_LABEL
from kcore.meta.gvk import NODES, SERVICES
from tests.lab.waiting import until_sync
from tests.support.kingress.lab import HTTP, HTTPS, INGRESS, PODS, Lab, fetch, rules, to

feature = pytest.mark.routing
OWN_SERVICE = 'kube-system/kubeling-ingress'


def outcomes(expected: dict) -> dict:
    return {url: fetch(url).outcome for url in expected}


@feature('Path rules')
def test_exact_paths_win_and_then_the_longest_prefix_of_whole_segments(lab: Lab):
    lab.ingress(
        'exact/one a Exact',
        'exact/dir/ b Exact',
        'prefix/one a',
        'prefix/one/two b',
        'prefix/dir/ c',
        'mixed/one a',
        'mixed/one b Exact',
        'loose/one a ImplementationSpecific',
    )
    expected = {
        'exact/one': 'a',
        'exact/one?x': 'a',
        'exact/one/': 404,
        'exact/ONE': 404,
        'exact/dir': 404,
        'exact/dir/': 'b',
        'prefix/one': 'a',
        'prefix/one/': 'a',
        'prefix/ONE': 404,
        'prefix/onetwo': 404,
        'prefix/one/two': 'b',
        'prefix/one/two/x': 'b',
        'prefix/one/twofold': 'a',
        'prefix/dir': 'c',
        'prefix/dir/': 'c',
        'prefix/': 404,
        'mixed/one': 'b',
        'mixed/one/': 'a',
        'loose/onetwo': 'a',
    }
    assert outcomes(expected) == expected


@feature('Host rules')
def test_a_wildcard_stands_for_one_label_and_tls_is_optional(lab: Lab):
    trust = lab.certificate('shop', 'shop.x.test')
    lab.ingress('*.x.test/ a', 'shop.x.test/ b', '/all c', tls=[{'hosts': ['shop.x.test'], 'secretName': 'shop'}])
    expected = {
        'shop.x.test/': 'b',
        'SHOP.x.test.:80/': 'b',
        'blog.x.test/': 'a',
        'deep.blog.x.test/': 404,
        'x.test/': 404,
        'y.test/all': 'c',
    }
    assert outcomes(expected) == expected
    seen = fetch('shop.x.test/', tls='shop.x.test', trust=trust).seen
    assert (seen['backend'], seen['host'], seen['x-forwarded-proto']) == ('b', 'shop.x.test', 'https')


@feature('Default backend')
def test_the_default_backend_gets_what_no_rule_matches(lab: Lab):
    lab.ingress('mine/one a', defaultBackend=to('b', 'web'))
    assert fetch('unknown/').outcome == 'b'
    lab.ingress(name='rest', defaultBackend=to('c'))
    expected = {'mine/one': 'a', 'mine/two': 'b', 'unknown/x': 'c'}
    assert outcomes(expected) == expected
    for method in ('POST', 'PUT', 'DELETE', 'PATCH'):
        seen = fetch('/some/where', {'User-Agent': 'test'}, method=method).seen
        assert (seen['method'], seen['target'], seen['user-agent']) == (method, '/some/where', 'test')


@feature('Load balancing')
def test_requests_go_to_all_ready_endpoints_and_around_one_that_refuses(lab: Lab):
    ports = [lab.ports[name] for name in 'abc']
    lab.service('many', *ports)
    lab.ingress('/ many')
    assert Counter(fetch().outcome for _ in range(9)) == {'a': 3, 'b': 3, 'c': 3}
    with socket.socket() as closed:
        closed.bind((PODS, 0))
        lab.service('many', closed.getsockname()[1])
        lab.settle()
        assert {fetch(method='POST', body=b'x').outcome for _ in range(9)} == {'b', 'c'}
        lab.service('many', *ports, ready=False)
        lab.settle()
        assert fetch().status == 503
        lab.service('many', closed.getsockname()[1])
        lab.settle()
        assert fetch().body == b'502 Bad Gateway: the backend is unreachable (Connection refused)\n'


@feature('Ingress class')
def test_only_own_classes_are_served_and_nginx_until_another_controller_has_it(lab: Lab):
    lab.ingress('own/ a')
    lab.ingress('nginx/ b', name='public', ingressClassName='nginx')
    lab.put(INGRESSES, 'old', {'rules': rules('old/ b')}, annotations={'kubernetes.io/ingress.class': 'nginx'})
    lab.ingress('foreign/ c', name='foreign', ingressClassName='traefik')
    expected = {'own/': 'a', 'nginx/': 'b', 'old/': 'b', 'foreign/': 404}
    assert outcomes(expected) == expected
    ports = [{'port': port, 'protocol': 'TCP'} for port in (HTTP, HTTPS)]
    assert entries_of(lab.get(INGRESSES, 'public')) == [{'ip': INGRESS, 'ports': ports}]
    assert not entries_of(lab.get(INGRESSES, 'foreign'))
    assert lab.warned('UnknownClass', 'traefik does not exist; the built-in one is kubeling')
    lab.put(INGRESSCLASSES, 'nginx', {'controller': 'k8s.io/ingress-nginx'})
    lab.settle()
    assert outcomes(expected) == expected | {'nginx/': 404, 'old/': 404}
    assert not entries_of(lab.get(INGRESSES, 'public'))


def test_the_address_is_released_when_the_last_ingress_is_deleted(lab: Lab):
    lab.ingress('/ a')
    assert fetch(address=lab.get(SERVICES, OWN_SERVICE)['spec']['clusterIP']).outcome == 'a'
    lab.clear()
    assert not lab.call(lab.admin.list(SERVICES, 'kube-system')).items
    with pytest.raises(ConnectionRefusedError):
        fetch()


def test_a_port_that_is_taken_is_reported_and_served_once_it_is_free(lab: Lab):
    with socket.create_server((INGRESS, HTTP)), socket.create_server((INGRESS, HTTPS)):
        lab.ingress('/ a')
        assert lab.warned('NotServed', f'cannot listen at {INGRESS}:{HTTP}: Address already in use')
        assert not entries_of(lab.get(INGRESSES, 'front'))
    until_sync(lambda: entries_of(lab.get(INGRESSES, 'front')) and not lab.controller._unbound)
    assert fetch().outcome == 'a'


def test_the_address_of_a_machine_without_a_proxy_is_not_published(lab: Lab):
    lab.ingress('/ a')
    for name, address, labels in (('server', PODS, {ROLE_LABEL: ''}), ('agent', INGRESS, {})):
        lab.put(NODES, name, labels=labels)
        status = {'addresses': [{'type': 'InternalIP', 'address': address}]}
        lab.call(lab.admin.patch(NODES, name, {'status': status}, subresource='status'))
    assert lab.warned('NotServed', 'needs the IP address of a server')
    until_sync(lambda: not entries_of(lab.get(INGRESSES, 'front')))


def test_the_source_ranges_of_the_service_are_enforced(lab: Lab):
    lab.ingress('/ a')
    lab.put(SERVICES, OWN_SERVICE, {'loadBalancerSourceRanges': [f'{PODS}/32']})
    lab.settle()
    assert fetch(source=PODS).outcome == 'a'
    with pytest.raises(ConnectionError):
        fetch()
    lab.delete(INGRESSES, 'front')
    lab.settle()
    assert lab.get(SERVICES, OWN_SERVICE)['spec']['loadBalancerSourceRanges']


@pytest.mark.parametrize('mark', [{'ingressClassName': 'nginx'}, {'nginx': {'enable-cors': 'true'}}])
def test_a_path_that_ingress_nginx_refuses_closes_only_an_ingress_that_is_written_for_it(lab: Lab, mark):
    lab.ingress('/a:b a', '/plain a', **mark)
    assert outcomes({'/a:b': 0, '/plain': 0}) == {'/a:b': 503, '/plain': 503}
    assert lab.warned('RefusedByNginx', '/a:b with pathType Prefix; use ImplementationSpecific. All requests get 503')
    lab.ingress('/a:b a ImplementationSpecific', **mark)
    assert fetch('/a:b').outcome == 'a'
    lab.ingress('/a:b a')
    assert fetch('/a:b').outcome == 'a'


def test_such_a_path_is_closed_also_where_kube_dns_lacks_the_annotation_of_a_new_cluster(lab: Lab):
    lab.service('kube-system/kube-dns')
    lab.ingress('/v2(/|$)(.*) a', nginx={'use-regex': 'true'})
    assert fetch('/v2/x').outcome == 503


def test_invalid_rules_become_events_and_spare_the_other_rules(lab: Lab):
    notes = {'proxy-body-size': 'big', 'load-balance': 'ewma'}
    lab.ingress('/one a', '/late late', defaultBackend=to('a', 81), nginx=notes)
    lab.ingress('/one b', '/x(?=x) b ImplementationSpecific', name='second', nginx={'use-regex': 'true'})
    assert outcomes({'/one': 0, '/late': 0}) == {'/one': 'a', '/late': 503}
    assert lab.warned('BackendNotFound', 'Service default/a has no TCP port 81 (it has 80)')
    assert lab.warned('InvalidAnnotation', "proxy-body-size: 'big' is not a size")
    assert lab.warned('IgnoredAnnotation', 'load-balance')
    assert lab.warned('Conflict', 'Ingress default/front already serves /one')
    assert lab.warned('InvalidPath', 'invalid RE2 expression')
    assert lab.warned('BackendNotFound', 'Service default/late does not exist')
    lab.service('late', lab.ports['c'])
    lab.settle()
    assert fetch('/late').outcome == 'c'
    assert lab.warned('Resolved', 'BackendNotFound no longer applies: Service default/late does not exist')


def test_the_certificate_is_chosen_by_the_tls_server_name(lab: Lab):
    trust = {'one.test': lab.certificate('one', 'one.test'), 'x.two.test': lab.certificate('two', '*.two.test')}
    lab.secret('bad', {'tls.crt': trust['one.test'], 'tls.key': b'garbage'})
    hosts = {'one': 'one.test', 'two': '*.two.test', 'bad': 'bad.test'}
    lab.ingress('/ a', tls=[{'hosts': [host], 'secretName': name} for name, host in hosts.items()])
    assert [fetch(tls=name, trust=pem).outcome for name, pem in trust.items()] == ['a', 'a']
    assert fetch(tls='bad.test').outcome == fetch(tls=INGRESS).outcome == 'a'
    with pytest.raises(ssl.SSLCertVerificationError):
        fetch(tls='one.test', trust=trust['x.two.test'])
    assert lab.warned('InvalidCertificate', 'Secret default/bad has no usable certificate and key')


def test_a_client_cannot_forge_or_remove_forwarding_headers(lab: Lab):
    lab.ingress('/ a')
    forged = {'X-Forwarded-For': 'x', 'X_Real_IP': 'x', 'Connection': 'x-hop, x-real-ip', 'X-Hop': '1'}
    forged |= {'X-Scheme': 'https', 'X-Request-ID': 'mine'}
    seen = fetch('site:81/', forged, source=PODS).seen
    assert seen['client'] == INGRESS_CLIENT
    assert {key: value for key, value in seen.items() if key.startswith('x')} == {
        'x-forwarded-for': PODS,
        'x-real-ip': PODS,
        'x-forwarded-host': 'site:81',
        'x-forwarded-proto': 'http',
        'x-forwarded-port': str(HTTP),
        'x-forwarded-scheme': 'http',
        'x-scheme': 'http',
        'x-request-id': 'mine',
    }
    ids = {fetch('/', headers).seen['x-request-id'] for headers in ({}, {}, {'X-Request-ID': ''})}
    assert [len(bytes.fromhex(one)) for one in ids] == [16] * 3


def test_rewrite_target_works_as_in_nginx(lab: Lab):
    for path, template, asked, expected in (
        ('/app(/|$)(.*)', '/$2', '/App/x/y?q=1', '/x/y?q=1'),
        ('/app(/|$)(.*)', '/$2', '/app', '/'),
        ('/app/(.*)', '/$1', '/app/a%20b%0D%0A%3F', '/a%20b%0D%0A%3F'),
        ('/app', '/', '/app/x', '/'),
        ('/', '/', '/x/y', '/x/y'),
        ('/u/(.*)', '/find?id=$1', '/u/1&2?q=1', '/find?id=1%262&q=1'),
        ('/files(.*)', '/public/$1', '/filesx', '/public/x'),
    ):
        lab.ingress(f'{path} a ImplementationSpecific', nginx={'rewrite-target': template})
        assert fetch(asked).seen['target'] == expected
    assert fetch('/files../private').status == 400


def test_a_rewrite_to_an_absolute_url_is_a_redirect(lab: Lab):
    """The expected values here and in the next test are those of nginx 1.22, except that it leaves `$uri` decoded."""
    for template, expected in (
        ('https://new.test/$1', 'https://new.test/a%20b?q=1'),
        ('http://new.test$uri?', 'http://new.test/app/a%20b'),
        ('$scheme://$host/n/$1?a=$1', 'http://h.test/n/a%20b?a=a%20b&q=1'),
    ):
        lab.ingress('/app/(.*) a ImplementationSpecific', nginx={'rewrite-target': template})
        found = fetch('H.test:81/app/a%20b?q=1')
        assert (found.status, found.headers['location']) == (302, expected)


def test_variables_expand_and_values_from_the_client_are_not_expanded_again(lab: Lab):
    notes = {
        'rewrite-target': '/$host/$arg_x/$http_x_y/${1}?',
        'x-forwarded-prefix': '/$1',
        'upstream-vhost': '$service_name.$namespace.svc:$service_port',
    }
    lab.ingress('/var/(.*) a ImplementationSpecific', nginx=notes)
    seen = fetch('H.test:81/var/a?x=%41%20', {'X-Y': 'a b?'}).seen
    assert (seen['target'], seen['host']) == ('/h.test/%2541%2520/a%20b%3F/a', 'a.default.svc:80')
    assert fetch('/var/a%0D%0Ax:%20$host').seen['x-forwarded-prefix'] == '/a%0D%0Ax:%20$host'
    assert fetch('/var/a', {'X-Y': '..'}).status == 400
    lab.ingress('/ a', nginx={'temporal-redirect': 'https://y.test$uri?from=$cookie_k&$args'})
    found = fetch('/a%0D%0Ab?q=%31', {'Cookie': 'j=1; k=a&b'})
    assert found.headers['location'] == 'https://y.test/a%0D%0Ab?from=a%26b&q=%31'
    lab.ingress('/ a', nginx={'upstream-vhost': '$http_x_site.inner'})
    assert fetch('/', {'X-Site': 'one'}).seen['host'] == 'one.inner'
    assert fetch('/', {'X-Site': 'a@b/c'}).status == 400


def test_on_a_host_with_expressions_all_paths_of_the_namespace_match_as_in_nginx(lab: Lab):
    lab.ingress('x.test/admin/ b', 'x.test/only b Exact', 'y.test/admin b', name='plain')
    lab.ingress('x.test/theirs b', name='other/front')
    lab.ingress('x.test/api a', 'x.test/v1 a Exact', 'x.test/ c', nginx={'use-regex': 'true'})
    expected = {
        'x.test/Api': 'a',
        'x.test/apix': 'a',
        'x.test/V1/x': 'a',
        'x.test/Admin/x': 'b',
        'x.test/admin': 'b',
        'x.test/only/x': 'c',
        'x.test/Theirs': 'c',
        'y.test/Admin': 404,
    }
    assert outcomes(expected) == expected


def test_a_host_gets_a_certificate_of_its_ingress_that_covers_it(lab: Lab):
    trust = lab.certificate('shop', 'shop.test', '*.shop.test')
    tls = [{'hosts': ['shop.test'], 'secretName': 'shop'}]
    lab.ingress('api.shop.test/ a', 'deep.api.shop.test/ b', ingressClassName='nginx', tls=tls)
    assert fetch('api.shop.test/', tls='api.shop.test', trust=trust).outcome == 'a'
    assert (fetch('api.shop.test/').status, fetch('deep.api.shop.test/').outcome) == (308, 'b')


def test_redirect_annotations_answer_with_the_expected_status_and_location(lab: Lab):
    tls = {'tls': [{'hosts': ['x.test']}]}
    secure = f'https://x.test:{HTTPS}/p?q'
    for nginx, spec, url, expected in (
        ({'ssl-redirect': 'true'}, tls, 'x.test/p?q', (308, secure)),
        ({'ssl-redirect': 'true'}, {}, 'x.test/', (200, None)),
        ({'force-ssl-redirect': 'true'}, {}, 'x.test/p?q', (308, secure)),
        ({'force-ssl-redirect': 'true'}, {}, 'x.test/.well-known/acme-challenge/x', (200, None)),
        ({'ssl-redirect': 'off'}, {**tls, 'ingressClassName': 'nginx'}, 'x.test/p?q', (308, secure)),
        ({'ssl-redirect': 'off', 'force-ssl-redirect': 'off'}, tls, 'x.test/', (200, None)),
        ({'app-root': '/start'}, {}, 'x.test/', (302, '/start')),
        ({'permanent-redirect': 'https://y.test$request_uri'}, {}, 'x.test/p', (301, 'https://y.test/p')),
        ({'from-to-www-redirect': 'true'}, {}, 'www.x.test/p', (308, f'http://x.test:{HTTP}/p')),
        ({'ssl-redirect': 'false'}, {**tls, 'ingressClassName': 'nginx'}, 'x.test/', (200, None)),
        ({}, {**tls, 'ingressClassName': 'nginx'}, 'x.test/p/', (308, f'https://x.test:{HTTPS}/p')),
        ({'ssl-redirect': 'true'}, tls, 'x.test/p/', (308, f'https://x.test:{HTTPS}/p/')),
        ({}, {**tls, 'ingressClassName': 'nginx'}, 'x.test/p?q', (308, secure)),
    ):
        lab.ingress('x.test/ a', nginx=nginx, **spec)
        found = fetch(url)
        assert (found.status, found.headers['location']) == expected, nginx
    assert fetch('x.test/', tls='x.test').outcome == 'a'


def test_a_body_above_the_limit_is_refused_with_or_without_a_length(lab: Lab):
    lab.ingress('/ a', nginx={'proxy-body-size': '1k'})
    for body in (b'x' * 1025, b'x' * 5_000_000, iter([b'x' * 600] * 2)):
        assert fetch(method='POST', body=body).body.endswith(b'exceeds the limit of 1024 bytes\n')
    assert not lab.requests
    assert fetch(method='POST', body=b'x' * 1024).outcome == 'a'


HTPASSWD = b"""md5:$apr1$SPt85Yl5$bSn73f9cMEvzI.87FlK5A0
bcrypt:$2y$04$yWwtscjjwcZrGnPUsbNVl.8aLR46NQ6RfgHaWKIPss7y/G0q/3Dty
sha:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=
"""


def test_basic_auth_guards_every_spelling_of_its_path(lab: Lab):
    def login(credentials: str):
        return fetch('/admin', {'Authorization': f'Basic {base64.b64encode(credentials.encode()).decode()}'})

    lab.ingress('/ a', name='open')
    lab.ingress('/admin b', nginx={'auth-type': 'basic', 'auth-secret': 'users', 'auth-realm': 'Staff'})
    assert fetch('/admin').status == 503
    lab.secret('users', {'auth': HTPASSWD})
    lab.settle()
    assert fetch('/admin').headers['www-authenticate'] == 'Basic realm="Staff"'
    for user in ('md5', 'bcrypt', 'sha'):
        assert [login(f'{user}:{word}').outcome for word in ('x', 'y', 'x', '', '\0')] == ['b', 401, 'b', 401, 401]
    assert 'authorization' not in login('md5:x').seen
    spellings = dict.fromkeys(('//admin', '/%61dmin', '/x/../admin', '/x/%2e%2E/admin', '/./admin', '/admin%2Fx'), 401)
    spellings |= {'/x/..%2Fadmin': 400, '/admin#': 400, '/admin%00': 400}
    assert outcomes(spellings) == spellings
    assert fetch('/admin/../x//a%2Fb').seen['target'] == '/x//a%2Fb'
    lab.secret('users', {'auth': HTPASSWD.replace(b'md5', b'new')})
    lab.settle()
    assert login('md5:x').status == 401


def test_access_control_that_cannot_be_applied_blocks_the_ingress(lab: Lab):
    lab.secret('other/users', {'auth': HTPASSWD})
    lab.secret('dear', {'auth': HTPASSWD.replace(b'$04$', b'$31$')})
    for nginx, expected in (
        ({'whitelist-source-range': f'::1/128, {PODS}'}, ['a', 403]),
        ({'denylist-source-range': PODS}, [403, 'a']),
        ({'whitelist-source-range': 'office'}, [503, 503]),
        ({'auth-url': 'http://auth.test'}, [503, 503]),
        ({'auth-type': 'basic', 'auth-secret': 'other/users'}, [503, 503]),
        ({'auth-type': 'basic', 'auth-secret': 'dear'}, [503, 503]),
    ):
        lab.ingress('/ a', nginx=nginx)
        assert [fetch(source=PODS).outcome, fetch().outcome] == expected, nginx


def test_a_cookie_keeps_a_client_with_one_endpoint(lab: Lab):
    lab.service('many', *(lab.ports[name] for name in 'abc'))
    lab.ingress('/ many', nginx={'affinity': 'cookie', 'session-cookie-name': 'route', 'session-cookie-max-age': '60'})
    first = fetch()
    cookie, _, attributes = first.headers['set-cookie'].partition('; ')
    assert attributes == 'Path=/; Max-Age=60; HttpOnly'
    assert {fetch('/', {'Cookie': f'x=1; {cookie}'}).outcome for _ in range(6)} == {first.outcome}
    assert len({fetch().outcome for _ in range(25)}) > 1


def test_a_backend_may_speak_tls_under_another_host_name(lab: Lab):
    lab.ingress('/ secure', nginx={'backend-protocol': 'HTTPS', 'upstream-vhost': 'inner', 'enable-cors': 'true'})
    found = fetch('/', {'Origin': 'https://x.test'})
    assert (found.outcome, found.seen['host']) == ('secure', 'inner')
    assert found.headers['access-control-allow-origin'] == 'https://x.test'
    assert 'access-control-allow-credentials' not in found.headers
