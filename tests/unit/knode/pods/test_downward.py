"""The values of the downward API, and the variables of Services."""

import pytest

from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from knode.node.errors import ContainerConfigError
from knode.pods.environment import Downward, field_value, resource_value, service_variables
from knode.pods.objects import ApiObjects

FACTS = Downward(('10.0.0.2', 'fd00::2'), ('10.1.0.1', 'fd01::1'), 'n1', {'cpu': '4', 'hugepages-2Mi': '8Mi'})


@pytest.mark.parametrize(
    ('value', 'quoted'),
    [
        ('plain é €', '"plain é €"'),
        ('say "a\\b"', r'"say \"a\\b\""'),
        ('a\r\n\tb', r'"a\r\n\tb"'),
        ('\a\b\f\v\x1b\x7f', r'"\a\b\f\v\x1b\x7f"'),
        ('\xa0\u200b\U000e0001', r'"\u00a0\u200b\U000e0001"'),
    ],
)
def test_all_annotations_are_sorted_lines_with_values_quoted_as_by_go(make_pod, value, quoted):
    pod = make_pod()
    pod['metadata']['annotations'] = {'z': value, 'a': ''}
    assert field_value(pod, 'metadata.annotations', FACTS) == f'a=""\nz={quoted}'
    assert field_value(pod, "metadata.annotations['z']", FACTS) == value


@pytest.mark.parametrize(
    ('path', 'value'),
    [
        ('status.podIP', '10.0.0.2'),
        ('status.podIPs', '10.0.0.2,fd00::2'),
        ('status.hostIPs', '10.1.0.1,fd01::1'),
        ('spec.nodeName', 'n1'),
        ('spec.serviceAccountName', 'robot'),
        ('metadata.labels', 'app="x"'),
    ],
)
def test_a_field_has_the_value_that_the_node_knows(make_pod, path, value):
    assert field_value(make_pod(serviceAccountName='robot'), path, FACTS) == value


@pytest.mark.parametrize(
    ('resources', 'of_pod', 'resource', 'value'),
    [
        ({'limits': {'cpu': '2'}}, {'cpu': '3'}, 'limits.cpu', '2'),
        ({}, {'cpu': '3'}, 'limits.cpu', '3'),
        ({'requests': {'cpu': '1'}}, {}, 'limits.cpu', '4'),
        ({'limits': {'cpu': '0'}}, {}, 'limits.cpu', '4'),
        ({'limits': {'cpu': '0'}}, {'cpu': '3'}, 'limits.cpu', '3'),
        ({'limits': {'hugepages-2Mi': '0'}}, {}, 'limits.hugepages-2Mi', '0'),
        ({'limits': {'cpu': '2'}, 'requests': {'cpu': '0'}}, {}, 'requests.cpu', '0'),
        ({'limits': {'cpu': '2'}, 'requests': {'cpu': '1m'}}, {}, 'requests.cpu', '1'),
        ({}, {'cpu': '3'}, 'requests.cpu', '0'),
    ],
)
def test_a_limit_that_is_missing_or_zero_is_the_pods_or_else_the_nodes(make_pod, *, resources, of_pod, resource, value):
    pod = make_pod(resources={'limits': of_pod})
    assert resource_value(pod, {'resources': resources}, {'resource': resource}, FACTS) == value


def test_a_resource_may_be_that_of_another_container(make_pod):
    pod = make_pod(initContainers=[{'name': 'init', 'resources': {'limits': {'cpu': '2'}}}])
    values = [resource_value(pod, {}, {'resource': 'limits.cpu', 'containerName': n}, FACTS) for n in ('init', 'c')]
    assert values == ['2', '4']
    with pytest.raises(ContainerConfigError, match='container none not found'):
        resource_value(pod, {}, {'resource': 'limits.cpu', 'containerName': 'none'}, FACTS)


@pytest.mark.parametrize(
    ('key', 'address', 'links', 'is_told'),
    [
        ('team/db', '10.96.0.5', True, True),
        ('team/db', '10.96.0.5', False, False),
        ('team/db', 'None', True, False),
        ('default/db', '10.96.0.5', True, False),
        ('default/kubernetes', '10.96.0.1', False, True),
        ('other/kubernetes', '10.96.0.1', True, False),
    ],
)
def test_a_pod_is_told_the_services_of_its_namespace_and_always_the_api(*, key, address, links, is_told):
    namespace, name = key.split('/')
    service = {
        'metadata': {'name': name, 'namespace': namespace},
        'spec': {'clusterIP': address, 'ports': [{'port': 1}]},
    }
    told = dict(service_variables([service], 'team', links=links))
    assert told.get(f'{name.upper()}_SERVICE_HOST') == (address if is_told else None)


def test_a_service_has_variables_for_its_first_port_and_for_each_one():
    ports = [{'name': 'dns-udp', 'port': 53, 'protocol': 'UDP'}, {'port': 80}]
    service = {'metadata': {'name': 'my-dns', 'namespace': 'team'}, 'spec': {'clusterIP': 'fd00::a', 'ports': ports}}
    told = dict(service_variables([service], 'team', links=True))
    names = ('SERVICE_PORT', 'SERVICE_PORT_DNS_UDP', 'PORT', 'PORT_80_TCP', 'PORT_53_UDP_PROTO')
    assert [told[f'MY_DNS_{name}'] for name in names] == ['53', '53', 'udp://[fd00::a]:53', 'tcp://[fd00::a]:80', 'udp']


@pytest.mark.parametrize(
    ('own_network', 'server', 'address'),
    [
        (True, 'https://127.0.0.1:6443', ('10.96.0.1', '8')),
        (False, 'https://127.0.0.1:6443', ('127.0.0.1', '6443')),
        (False, 'https://api.test', ('api.test', '443')),
    ],
)
def test_a_pod_on_the_machines_network_is_told_the_address_at_which_its_node_reaches_the_api(
    env, own_network, server, address
):
    objects = ApiObjects(Client(ClientConfig((server,)), env, user_agent='test'))
    assert [*objects.services('team', own_network=own_network)] == []
    spec = {'clusterIP': '10.96.0.1', 'ports': [{'port': 8}]}
    objects.service_informer.store.put({'metadata': {'name': 'kubernetes', 'namespace': 'default'}, 'spec': spec})
    told = dict(service_variables(objects.services('team', own_network=own_network), 'team', links=True))
    assert (told['KUBERNETES_SERVICE_HOST'], told['KUBERNETES_SERVICE_PORT']) == address
