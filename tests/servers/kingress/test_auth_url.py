"""The annotation auth-url: a service decides about each request."""

import hashlib
from concurrent.futures import ThreadPoolExecutor

from kcore.meta.gvk import CONFIGMAPS, NAMESPACES
from tests.support.kingress.lab import PODS, Lab, Reply, fetch

RAW = {'auth-url': 'http://raw.default.svc.cluster.local/auth'}


def judged(raw, verdict: str, *args, **more) -> Reply:
    """Send a request, and play the service. verdict: its status, then its header lines."""
    with ThreadPoolExecutor(1) as thread:
        pending = thread.submit(fetch, *args, **more)
        service = raw()
        service.recv(1 << 16)
        service.sendall(f'HTTP/1.1 {verdict}\nConnection: close\n\n'.replace('\n', '\r\n').encode())
        return pending.result()


def test_the_service_learns_about_the_request_and_the_backend_gets_its_body(lab: Lab):
    lab.put(CONFIGMAPS, 'more', data={'X-Token': '$http_authorization'})
    url = 'http://b.$namespace.svc/check?to=$escaped_request_uri'
    lab.ingress('/ a', nginx={'auth-url': url, 'auth-proxy-set-headers': 'default/more'})
    body = bytes(3_000_000)
    headers = {'Authorization': 'Bearer t', 'X-Original-URL': '/public', 'X-Forwarded-Uri': '/public'}
    assert fetch('x.test/p?q=1&r', headers, method='PUT', body=body).seen['sha'] == hashlib.sha256(body).hexdigest()
    expected = {
        'method': 'GET',
        'host': 'b.default.svc',
        'target': '/check?to=%2Fp%3Fq%3D1%26r',
        'authorization': 'Bearer t',
        'x-token': 'Bearer t',
        'x-original-url': 'http://x.test/p?q=1&r',
        'x-original-method': 'PUT',
        'x-auth-request-redirect': '/p?q=1&r',
        'x-forwarded-uri': None,
        'content-length': None,
    }
    assert {name: lab.requests[0].get(name) for name in expected} == expected


def test_listed_headers_come_only_from_the_service_and_its_cookies_reach_the_client(lab: Lab, raw):
    lab.ingress('/ a', nginx=RAW | {'auth-response-headers': 'My-User, My-Groups'})
    claims = dict.fromkeys(('My-User', 'my_user', 'My-Groups'), 'root')
    found = judged(raw, '202 OK\nmy-user: ann\nmy-secret: x\nSet-Cookie: a=1\nSet-Cookie: b=2', '/', claims)
    assert {name: value for name, value in found.seen.items() if name.startswith('my')} == {'my-user': 'ann'}
    assert found.headers.get_all('set-cookie') == ['a=1', 'b=2']


def test_every_other_answer_keeps_the_request_from_the_backend(lab: Lab, raw):
    lab.ingress('/ a', nginx=RAW)
    verdicts = '403 No', '302 Found', '404 No', '101 Switch', 'garbage'
    assert [judged(raw, verdict).status for verdict in verdicts] == [403, 500, 500, 500, 500]
    found = judged(raw, '401 No\nWWW-Authenticate: Basic\nSet-Cookie: a=1')
    assert (found.status, found.headers['www-authenticate'], found.headers['set-cookie']) == (401, 'Basic', None)
    lab.ingress('/ a', nginx=RAW | {'auth-always-set-cookie': 'true'})
    assert judged(raw, '401 No\nSet-Cookie: a=1').headers['set-cookie'] == 'a=1'
    lab.ingress('/ a', nginx=RAW | {'proxy-read-timeout': '1'})
    assert fetch().status in {500, 504}
    assert not lab.requests


def test_a_client_without_a_session_is_sent_to_the_sign_in_page(lab: Lab, raw):
    for page, parameter, location in (
        ('https://$host/start?rd=$escaped_request_uri', '', 'https://x.test/start?rd=%2Fp%3Fq%26r'),
        ('https://id.test/start', '', 'https://id.test/start?rd=http://x.test%2Fp%3Fq%26r'),
        ('https://id.test/?a=b', 'next', 'https://id.test/?a=b&next=http://x.test%2Fp%3Fq%26r'),
    ):
        lab.ingress('/ a', nginx=RAW | {'auth-signin': page, 'auth-signin-redirect-param': parameter})
        found = judged(raw, '401 No', 'x.test/p?q&r')
        assert (found.status, found.headers['location']) == (302, location)
    assert judged(raw, '403 No').status == 403


def test_a_host_of_the_ingress_is_asked_by_its_own_rules_alone(lab: Lab):
    own = {'auth-url': 'https://$host/oauth2/auth'}
    lab.ingress('/ c', name='all')
    for path, why in (('/app', b'no Ingress serves'), ('/', b'has an auth-url, too')):
        lab.ingress(f'x.test{path} a', nginx=own)
        assert why in fetch('x.test/app').body
    lab.ingress('x.test/oauth2 b', 'id.test/ b', name='other/oauth2', nginx={'force-ssl-redirect': 'true'})
    assert fetch('x.test/').outcome == 'a'
    lab.ingress('x.test/ a', nginx={'auth-url': 'https://id.test/auth'})
    assert fetch('x.test/').outcome == 'a'
    asked = [seen['host'] + seen['target'] for seen in lab.requests if seen['backend'] != 'a']
    assert asked == ['x.test/oauth2/auth', 'id.test/auth']


def test_a_client_cannot_choose_the_service_of_another_host(lab: Lab):
    lab.ingress('*.test/oauth2 b', 'lax.test/oauth2 c', name='oauth2')
    lab.ingress('*.test/admin a', nginx={'auth-url': 'https://$host/oauth2/auth'})
    assert [fetch(f'{host}/admin').outcome for host in ('x.test', 'lax.test')] == ['a', 500]


def test_another_namespace_cannot_answer_in_place_of_the_service(lab: Lab):
    lab.ingress('x.test/oauth2 b', 'id.test/ b', name='oauth2')
    for host, rogue, outcome in (
        ('$host', 'x.test/ a', 'a'),
        ('$host', 'x.test/oauth2/auth a Exact', 500),
        ('$host', 'x.test/(oauth2)/auth a ImplementationSpecific', 500),
        ('id.test', 'id.test/oauth2/auth a', 500),
    ):
        lab.ingress('x.test/app a', nginx={'auth-url': f'https://{host}/oauth2/auth'})
        lab.ingress(rogue, name='other/rogue', nginx={'use-regex': 'true'})
        assert fetch('x.test/app').outcome == outcome, rogue


def test_other_namespaces_and_addresses_need_an_administrators_consent(lab: Lab):
    for consent, expected in (({'kubeling.dev/ingress-external-names': 'true'}, 'a'), ({}, 503)):
        lab.put(NAMESPACES, 'other', labels={'team': 'blue'}, annotations=consent)
        lab.keep(NAMESPACES, 'other')
        for url in ('http://b.default.svc', f'https://{PODS}:{lab.ports["secure"]}/'):
            lab.ingress('/ a', name='other/front', nginx={'auth-url': url})
            assert fetch().outcome == expected, url
    assert lab.warned('InvalidAnnotation', 'kubectl annotate namespace other')


def test_a_mistake_in_the_annotations_closes_the_ingress(lab: Lab):
    urls = '', '/auth', 'ftp://b.default.svc', 'http://no.default.svc', 'http://$http_x/', 'http://$host/$odd'
    mistakes = [{'auth-url': url} for url in urls]
    mistakes += [{'auth-method': 'A B'}, {'auth-response-headers': 'Content-Length'}, {'auth-proxy-set-headers': 'no'}]
    for mistake in mistakes:
        lab.ingress('/ a', nginx={'auth-url': 'http://b.default.svc'} | mistake)
        assert fetch().outcome == 503, mistake
