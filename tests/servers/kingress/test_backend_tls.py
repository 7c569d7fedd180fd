"""BackendTLSPolicy, and the certificate that a Gateway presents to backends."""

import ssl
from contextlib import AsyncExitStack

import pytest
from aiohttp import web
from cryptography import x509

from kcore.contracts.ingress import BACKENDTLSPOLICIES, STREAMROUTES
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from kcore.network.serving import serving_app
from kingress.routing import certificates
from tests.support.kingress.authorities import ANN, CA, CA_REF, OTHER_CA, Certificate
from tests.support.kingress.gateways import backends, gateway, https, problems, route, rule, verdict
from tests.support.kingress.lab import PODS, Lab

NAMES = x509.SubjectAlternativeName([x509.DNSName('*.pod.test'), x509.UniformResourceIdentifier('spiffe://test/pod')])


@pytest.fixture
def get(lab: Lab):
    """A Gateway with a route to the Service `pod`, whose outcome is the name in its client's certificate."""

    async def name_client(request: web.Request) -> web.Response:
        found = request.get_extra_info('peercert')
        return web.Response(headers={'x-backend': found['subject'][0][0][1] if found else 'anonymous'})

    tls = certificates.load(Certificate('pod', CA, NAMES).pair)
    tls.verify_mode = ssl.CERT_OPTIONAL
    tls.load_verify_locations(cadata=CA.pem.decode())
    app = web.Application()
    app.router.add_get('/', name_client)
    stack = AsyncExitStack()
    server = serving_app(Env.real().net, app, f'{PODS}:0', tls, shutdown_timeout=0.1)
    lab.service('pod', lab.call(stack.enter_async_context(server))[1])
    lab.put(CONFIGMAPS, 'ca', data={'ca.crt': CA.pem.decode(), 'other': 'x' * 10_000})
    route(lab, rule('pod'))
    yield gateway(lab)
    lab.call(stack.aclose())


def policy(lab: Lab, name='p', target=(), **validation) -> dict[str, str]:
    """Create a policy, and return its problems."""
    targets = [{'group': '', 'kind': 'Service', 'name': 'pod'} | dict(target)]
    validation = {'hostname': 'a.pod.test', 'caCertificateRefs': [CA_REF]} | validation
    lab.put(BACKENDTLSPOLICIES, name, {'targetRefs': targets, 'validation': validation})
    lab.settle()
    found = lab.get(BACKENDTLSPOLICIES, name)
    [entry] = found['status']['ancestors']
    return problems(found, entry)


def test_a_backend_needs_the_authority_and_a_name_of_its_policy(lab: Lab, get):
    for validation, outcome in (
        ({'hostname': 'wrong.test'}, 502),
        ({'hostname': 'wrong.test', 'subjectAltNames': [{'type': 'URI', 'uri': 'spiffe://test/pod'}]}, 'anonymous'),
        ({'subjectAltNames': [{'type': 'Hostname', 'hostname': 'b.pod.test'}]}, 'anonymous'),
        ({'subjectAltNames': [{'type': 'Hostname', 'hostname': 'a.b.pod.test'}]}, 502),
        ({'caCertificateRefs': [], 'wellKnownCACertificates': 'System'}, 502),
        ({}, 'anonymous'),
    ):
        assert (policy(lab, **validation), get().outcome) == ({}, outcome), validation
    lab.put(CONFIGMAPS, 'ca', data={'ca.crt': OTHER_CA.pem.decode()})
    lab.settle()
    assert b'BackendTLSPolicy does not accept' in get().body


@pytest.mark.usefixtures('stored_earlier')
def test_a_backend_with_an_invalid_policy_gets_no_request(lab: Lab, get):
    route(lab, rule('a'))
    for validation, reasons in (
        ({'caCertificateRefs': [CA_REF | {'kind': 'Odd'}]}, {'NoValidCACertificate', 'InvalidKind'}),
        ({'caCertificateRefs': [CA_REF, CA_REF | {'name': 'no'}]}, {'InvalidCACertificateRef'}),
        ({'caCertificateRefs': []}, {'Invalid'}),
        ({'subjectAltNames': [{'type': 'URI'}]}, {'Invalid'}),
    ):
        assert ({*policy(lab, target={'name': 'a'}, **validation).values()}, get().outcome) == (reasons, 500)
    assert policy(lab, target={'name': 'a', 'sectionName': 'typo'}) == {'Accepted': 'TargetNotFound'}
    assert get().outcome == 500
    route(lab, rule('c'))
    assert lab.get(BACKENDTLSPOLICIES, 'p')['status']['ancestors'] == []


def test_the_policy_of_a_port_wins_and_then_the_older_one(lab: Lab, get):
    policy(lab, hostname='wrong.test')
    assert (policy(lab, 'q'), get().outcome) == ({'Accepted': 'Conflicted'}, 502)
    assert (policy(lab, 'q', {'sectionName': 'web'}), get().outcome) == ({}, 'anonymous')


@pytest.mark.routing('GatewayTLSBackendClientCertificate', 'GatewayInvalidTLSBackendConfiguration')
def test_only_its_own_gateway_presents_a_client_certificate(lab: Lab, get):
    policy(lab)
    tls = {'backend': {'clientCertificateRef': {'name': 'ann'}}}
    second = gateway(lab, name='second', tls=tls)
    assert verdict(lab, 'second') == {'ResolvedRefs': 'InvalidClientCertificateRef'}
    lab.secret('ann', {'tls.crt': ANN.pem, 'tls.key': ANN.pair[1]})
    route(lab, rule('pod'), parents=[{}, {'name': 'second'}])
    assert (second().outcome, get().outcome) == ('ann', 'anonymous')
    gateway(lab, https('x.test', {'name': 'ann'}) | {'protocol': 'TLS'}, tls=tls)
    route(lab, backends('pod'), kind=STREAMROUTES[1], hostnames=['x.test'])
    assert get(tls='x.test').outcome == 'ann'
