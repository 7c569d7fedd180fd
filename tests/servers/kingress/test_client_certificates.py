"""Client certificates: a Gateway's `tls.frontend`, and the annotations `auth-tls-*`."""

import hashlib
import os
import ssl
from urllib.parse import unquote_to_bytes

import grpc
import pytest
from cryptography import x509

from kcore.meta.gvk import CONFIGMAPS
from kcore.network.pem_files import as_file
from tests.support.kingress.authorities import ANN, CA, CA_REF, OTHER_CA, START, STRANGER, Certificate
from tests.support.kingress.gateways import WEB, address_of, gateway, https, listeners, route, rule
from tests.support.kingress.lab import HTTPS, INGRESS, PATIENCE_S, Lab, ask, connect, fetch, to

covers = pytest.mark.routing
EXPIRED = Certificate('expired', CA, end=START)
CLIENTS = ANN, None, STRANGER, EXPIRED


def result(client: Certificate | None, get=fetch, url='x.test/', **where) -> str | int:
    """What the backend is told about the client, or how the proxy refuses it."""
    try:
        found = get(url, {'ssl-client-verify': 'SUCCESS'}, tls='x.test', client=client and client.pair, **where)
    except ssl.SSLError, ConnectionError:
        return 'closed'
    return found.seen['ssl-client-verify'].partition(':')[0] if found.status == 200 else found.status


def protect(lab: Lab, *lines: str, **settings: str) -> None:
    lab.secret('ca', {'ca.crt': CA.pem})
    settings = {'secret': 'default/ca'} | settings
    lab.ingress(*lines or ['x.test/ a'], nginx={f'auth-tls-{k.replace("_", "-")}': v for k, v in settings.items()})


@covers('GatewayFrontendClientCertificateValidation', 'GatewayFrontendClientCertificateValidationInsecureFallback')
def test_a_gateway_verifies_clients_by_port(lab: Lab):
    lab.certificate('x', 'x.test')
    lab.put(CONFIGMAPS, 'ca', data={'ca.crt': CA.pem.decode()})
    strict = {'caCertificateRefs': [CA_REF]}
    lenient = {'port': 18443, 'tls': {'validation': strict | {'mode': 'AllowInsecureFallback'}}}
    first = https('x.test', {'name': 'x'})
    frontend = {'default': {'validation': strict}, 'perPort': [lenient]}
    get = gateway(lab, first, first | {'name': 'second', 'port': 18443}, tls={'frontend': frontend})
    route(lab, rule('a'))
    assert [result(client, get) for client in CLIENTS] == ['SUCCESS', 'closed', 'closed', 'closed']
    assert [result(client, get, port=18443) for client in CLIENTS] == ['SUCCESS', 'NONE', 'FAILED', 'FAILED']
    with connect(address_of(lab), tls='x.test') as sock, pytest.raises(ssl.SSLError, match='certificate required'):
        sock.recv(1)


@covers('GatewayFrontendInvalidDefaultClientCertificateValidation', 'GatewayInvalidFrontendClientCertificateValidation')
def test_https_without_a_valid_authority_is_not_served(lab: Lab):
    lab.certificate('x', 'x.test')
    lab.put(CONFIGMAPS, 'ca', data={'ca.crt': 'garbage'})
    route(lab, rule('a'))
    for ref, reason in (
        ({}, 'InvalidCACertificateRef'),
        ({'kind': 'Odd'}, 'InvalidCACertificateKind'),
        ({'namespace': 'other'}, 'RefNotPermitted'),
    ):
        frontend = {'default': {'validation': {'caCertificateRefs': [CA_REF | ref]}}}
        get = gateway(lab, WEB, https('x.test', {'name': 'x'}), tls={'frontend': frontend})
        assert [*listeners(lab)['x.test'][1].values()] == ['NoValidCACertificate', reason, 'Invalid']
        assert (get().outcome, result(ANN, get)) == ('a', 'closed')


def test_each_mode_of_nginx_admits_its_clients(lab: Lab):
    for mode, expected in {
        'on': ['SUCCESS', 400, 400, 400],
        'optional': ['SUCCESS', 'NONE', 400, 400],
        'optional_no_ca': ['SUCCESS', 'NONE', 'FAILED', 400],
        'off': ['NONE'] * 4,
    }.items():
        protect(lab, verify_client=mode)
        assert [result(client) for client in CLIENTS] == expected, mode


def test_the_backend_gets_the_certificate_and_none_of_the_clients_claims(lab: Lab):
    protect(lab)
    odd = Certificate('é\r\nx: y', CA)
    seen = fetch('x.test/', {'SSL_Client_Verify': 'x', 'ssl-client-cert': 'x'}, tls='x.test', client=odd.pair).seen
    assert [value for name, value in seen.items() if 'ssl' in name] == ['SUCCESS', r'CN=\C3\A9\0D\0Ax: y', 'CN=ca']
    protect(lab, pass_certificate_to_upstream='true')
    body = os.urandom(5_000_000)
    seen = fetch('x.test/', method='POST', body=body, tls='x.test', client=ANN.pair).seen
    assert (unquote_to_bytes(seen['ssl-client-cert']), seen['sha']) == (ANN.pem, hashlib.sha256(body).hexdigest())


def test_depth_purpose_subject_and_revocation_are_checked(lab: Lab):
    near = Certificate('near', ANN)
    far = Certificate('far', near)
    server = Certificate('server', CA, x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]))
    protect(lab)
    assert [result(client) for client in (near, far, server)] == ['SUCCESS', 400, 400]
    protect(lab, verify_depth='2', match_cn='CN=(far|ann)', error_page='https://help.test/')
    assert [result(client) for client in (near, far, server)] == [403, 'SUCCESS', 302]
    lab.secret('ca', {'ca.crt': CA.pem, 'ca.crl': CA.revoking(ANN)})
    lab.settle()
    assert [result(client) for client in (ANN, Certificate('ann', CA))] == [302, 'SUCCESS']


def test_no_other_way_leads_to_a_protected_host(lab: Lab):
    lab.ingress('x.test/sibling b', 'x.test/.well-known/acme-challenge/t c', 'y.test/ b', name='open')
    lab.secret('theirs', {'ca.crt': OTHER_CA.pem})
    lab.ingress('z.test/ b', name='z', nginx={'auth-tls-secret': 'theirs'}, defaultBackend=to('b'))
    protect(lab, 'x.test/app a')
    assert [result(None, url=url) for url in ('x.test/app', 'x.test/sibling', 'x.test/else')] == [400] * 3
    assert [fetch('x.test/app', tls=name, client=STRANGER.pair).status for name in ('y.test', 'z.test')] == [421] * 2
    urls = 'x.test/app', 'unknown.test/', 'y.test/', 'x.test/.well-known/acme-challenge/t'
    assert [fetch(url).outcome for url in urls] == [400, 400, 'b', 'c']


def test_the_path_of_an_acme_solver_is_open_only_without_tls(lab: Lab):
    url = 'x.test/.well-known/acme-challenge/t'
    protect(lab, f'{url} c')
    assert [result(client, url=url) for client in CLIENTS] == ['SUCCESS', 400, 400, 400]
    assert fetch(url, {'ssl-client-verify': 'SUCCESS'}).seen['ssl-client-verify'] == 'NONE'


@pytest.mark.parametrize(('secret', 'refusal'), [('ca', 400), ('missing', 503)])
def test_an_unknown_host_does_not_lead_to_the_default_backend_of_a_protected_one(lab: Lab, secret: str, refusal: int):
    lab.ingress('x.test/sibling b', name='open', defaultBackend=to('c'))
    assert fetch('unknown.test/').outcome == 'c'
    protect(lab, 'x.test/app a', secret=secret)
    assert [fetch(url).outcome for url in ('x.test/', 'unknown.test/')] == [refusal, 404]


@pytest.mark.parametrize('version', [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_session_is_not_resumed_at_a_protected_host(lab: Lab, version: ssl.TLSVersion):
    lab.ingress('y.test/ b', name='open')
    protect(lab, verify_client='optional_no_ca')
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.maximum_version = version
    with as_file(STRANGER.pair) as path:
        context.load_cert_chain(path)
    session = None
    for host in ('y.test', 'x.test', 'x.test'):
        with context.wrap_socket(connect(port=HTTPS), server_hostname=host, session=session) as sock:
            seen = ask(sock, f'{host}/').seen
            session = sock.session
        assert seen.get('ssl-client-verify', '').startswith('FAILED') == (host == 'x.test')


def test_an_open_connection_does_not_outlive_the_trust_in_its_authority(lab: Lab):
    protect(lab)
    with connect(tls='x.test', client=ANN.pair) as sock:
        assert ask(sock, 'x.test/').outcome == 'a'
        lab.secret('ca', {'ca.crt': OTHER_CA.pem})
        lab.settle()
        lab.tick(2)
        with pytest.raises((ConnectionError, ssl.SSLError)):
            ask(sock, 'x.test/')
    assert (result(ANN), result(STRANGER)) == (400, 'SUCCESS')


def test_a_mistake_in_the_annotations_closes_the_host(lab: Lab):
    lab.secret('other/ca', {'ca.crt': CA.pem})
    lab.secret('list', {'ca.crt': CA.pem, 'ca.crl': b'garbage'})
    lab.ingress('x.test/sibling b', name='open')
    secrets = ({'secret': name} for name in ('', 'missing', 'other/ca', 'list'))
    for mistake in (*secrets, {'verify_client': 'yes'}, {'verify_depth': '-1'}, {'match_cn': 'CN=('}, {'match': 'x'}):
        protect(lab, **mistake)
        assert (result(ANN), result(ANN, url='x.test/sibling')) == (503, 503), mistake


def test_grpc_streams_over_a_verified_connection(lab: Lab, grpc_servers):
    trust = lab.certificate('x', 'x.test')
    lab.secret('ca', {'ca.crt': CA.pem})
    lab.ingress('x.test/ g1', nginx={'auth-tls-secret': 'ca', 'backend-protocol': 'GRPC'}, tls=[{'secretName': 'x'}])
    credentials = grpc.ssl_channel_credentials(trust, ANN.pair[1], ANN.pem)
    options = [('grpc.ssl_target_name_override', 'x.test'), ('grpc.enable_http_proxy', 0)]
    messages = [b'x', bytes(3_000_000)]
    with grpc.secure_channel(f'{INGRESS}:{HTTPS}', credentials, options) as channel:
        assert [*channel.stream_stream('/s/m')(iter(messages), PATIENCE_S)] == [b'g1' + one for one in messages]
