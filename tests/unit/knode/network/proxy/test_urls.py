"""Where the port of a URL leads, and who may use it."""

import pytest

from kcore.contracts.ingress import PROXY_SERVICE_LABELS
from kcore.contracts.urls import ServiceUrl
from knode.network.proxy.model import Frontend
from knode.network.proxy.plan import NodeFacts, plan
from knode.network.proxy.urls import with_urls

FACTS = NodeFacts('n1', '127.128.0.1', private=('10.244.0.1',), api_address='10.244.0.0')
FRONTEND = Frontend('TCP', '127.0.0.1', 21100)
WEB = {'name': 'web', 'port': 80}


def target(*, key='d/s', ip='10.244.1.2', labels=None, status=None, **spec):
    """The target of the URL of the port `web`, number 80. Each port of the Service has its endpoint 8000 higher."""
    namespace, name = key.split('/')
    spec = {'clusterIP': '10.96.0.5', 'ports': [WEB], **spec}
    service = {'metadata': {'namespace': namespace, 'name': name, 'labels': labels}, 'spec': spec, 'status': status}
    piece = {
        'metadata': {'name': 'a'},
        'addressType': 'IPv6' if ':' in ip else 'IPv4',
        'ports': [port | {'port': port['port'] + 8000} for port in spec['ports']],
        'endpoints': [{'addresses': [ip], 'nodeName': 'n2'}],
    }
    slices = [piece] if ip else []
    made = with_urls(plan(service, slices, FACTS), [ServiceUrl(21100, key, 'web', 80)], service, slices, FACTS)
    assert (FRONTEND in made.allocated, made.namespace) == (True, namespace)
    return made.targets.get(FRONTEND)


@pytest.mark.parametrize(
    'spec',
    [
        {},
        {'clusterIP': 'None'},
        {'clusterIP': 'None', 'ip': 'fd00::2'},
        {'clusterIP': 'fd01::5', 'ip': 'fd00::2'},
        {'internalTrafficPolicy': 'Local'},
        {'type': 'LoadBalancer', 'externalTrafficPolicy': 'Local', 'loadBalancerSourceRanges': ['192.0.2.0/24']},
    ],
    ids=str,
)
def test_it_leads_to_the_pods_of_all_nodes_and_only_for_the_machine(spec):
    found = target(**spec)
    assert [backend.address for backend in found.backends] == [(spec.get('ip', '10.244.1.2'), 8080)]
    assert not found.near
    clients = ('127.0.0.1', '10.244.0.2', '127.64.0.2', '127.255.0.2', '192.0.2.1')
    assert [*filter(found.allows, clients)] == ['127.0.0.1']


@pytest.mark.parametrize(
    ('spec', 'reached'),
    [
        ({'ports': [{'name': 'other', 'port': 80}, {'name': 'web', 'port': 81}]}, 8081),
        ({'ports': [{'name': 'other', 'port': 79}, {'name': 'renamed', 'port': 80}]}, 8080),
        ({'ports': [{'name': 'other', 'port': 81}]}, None),
        ({'ports': [WEB | {'protocol': 'UDP'}]}, None),
        ({'type': 'ExternalName'}, None),
    ],
    ids=str,
)
def test_it_follows_its_port_by_name_or_else_by_number_and_leads_to_no_other(spec, reached):
    found = target(**spec)
    assert (found and found.backends[0].port) == reached


def test_it_keeps_the_session_affinity_of_its_service():
    assert target(sessionAffinity='ClientIP').affinity_s == 10_800


def test_it_leads_to_the_api_and_to_the_ingress_although_they_have_no_pods():
    assert target(key='default/kubernetes', ip='10.244.0.0').backends[0].via == ('127.0.0.1', 8080)
    status = {'loadBalancer': {'ingress': [{'ip': '127.192.0.1'}]}}
    ports = [{'name': 'first', 'port': 79}, WEB]
    assert target(ip='', labels=PROXY_SERVICE_LABELS, status=status, ports=ports).backends[0].via == ('127.192.0.1', 80)
