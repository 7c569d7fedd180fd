"""The Service of the cluster's name servers and its Endpoints, as nodes come, go and fall silent."""

import pytest

from kcontrol.config import ControlConfig
from kcontrol.controllers.clusterdns.plan import subsets
from kcore.contracts.clusterdns import ADDRESS_ANNOTATION


def node(name: str, address: str = '', ready: str = 'True') -> dict:
    annotations = {ADDRESS_ANNOTATION: address} if address else {}
    conditions = [{'type': 'Ready', 'status': ready}]
    return {'metadata': {'name': name, 'annotations': annotations}, 'status': {'conditions': conditions}}


def test_nodes_with_a_name_server_are_endpoints_and_unready_nodes_are_not_ready_addresses():
    nodes = [
        node('b', '127.128.0.2:10053'),
        node('c', '127.128.0.3:10053', 'Unknown'),
        node('x'),
        node('y', 'nonsense'),
        node('a', '127.128.0.1:10053'),
        node('d', '127.128.0.4:5300'),
    ]

    def ports(number: int) -> list[dict]:
        return [{'name': n, 'port': number, 'protocol': p} for n, p in (('dns', 'UDP'), ('dns-tcp', 'TCP'))]

    assert subsets(nodes) == [
        {'addresses': [{'ip': '127.128.0.4', 'nodeName': 'd'}], 'ports': ports(5300)},
        {
            'addresses': [{'ip': f'127.128.0.{n}', 'nodeName': name} for n, name in ((1, 'a'), (2, 'b'))],
            'notReadyAddresses': [{'ip': '127.128.0.3', 'nodeName': 'c'}],
            'ports': ports(10053),
        },
    ]
    assert subsets([node('x')]) == []


@pytest.mark.parametrize('bad', ['x', '1.2.3', '::1::'])
def test_a_cluster_dns_setting_that_is_not_an_address_is_refused(bad):
    with pytest.raises(ValueError, match='must be an IP address'):
        ControlConfig(kubeconfig='x', identity='i', cluster_dns=bad)
