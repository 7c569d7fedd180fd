"""Which address a Service of type LoadBalancer gets."""

import pytest

from kcontrol.controllers.loadbalancer.plan import Settings, assign
from kcontrol.controllers.loadbalancer.pool import Pool
from kcore.contracts.balancer import INGRESS_ANNOTATION, printed
from kcore.contracts.ingress import PROXY_SERVICE_LABELS
from kcore.meta.gvk import EVENTS, SERVICES
from tests.support.kcontrol.loadbalancers import NET, service

LOOPBACK = Pool(f'{NET}.0/16')


ONE = {'pool': Pool('127.1.0.1')}
CASES = {
    'the first address is for the ingress': (
        [service('a'), service('b', annotations={INGRESS_ANNOTATION: 'true'})], {}, [f'{NET}.2', f'{NET}.1'],
    ),
    'held and requested addresses come first': (
        [service('a'), service('b', held=f'{NET}.2'), service('c', loadBalancerIP=f'{NET}.3')], {},
        [f'{NET}.4', f'{NET}.2', f'{NET}.3'],
    ),
    'a request takes no address away': (
        [service('a', loadBalancerIP=f'{NET}.2'), service('b', held=f'{NET}.2')], {},
        [f'Service default/b uses {NET}.2:80/TCP', f'{NET}.2'],
    ),
    'a request publishes nothing outside the pool': (
        [service('a', loadBalancerIP='127.0.0.1')], ONE, ['loadBalancerIP 127.0.0.1 is not in the pool (127.1.0.1)'],
    ),
    'a full pool is shared by port': (
        [service('a', held=f'{NET}.2'), service('b', 81), service('c')], ONE,
        ['127.1.0.1', '127.1.0.1', 'no address of 127.1.0.1 is free: Service default/a uses 127.1.0.1:80/TCP'],
    ),
    'privileged ports are shifted': (
        [service('a', 80, 8080), service('b', 8080)], {'lowest_port': 1024},
        [f'{NET}.2:20080,{NET}.2:8080', f'{NET}.3'],
    ),
    'the port of a component is given to nobody': (
        [service('a', 10251), service('b')], ONE | {'whole': True, 'reserved': {'127.1.0.1:10251'}},
        ['a component of the cluster uses 127.1.0.1:10251', '127.1.0.1'],
    ),
    'all nodes': (
        [service('a'), service('b', held='127.1.0.2')], {'pool': Pool('127.1.0.1 - 127.1.0.2'), 'whole': True},
        ['Service default/b uses 127.1.0.1:80/TCP', '127.1.0.1,127.1.0.2'],
    ),
}  # fmt: skip


@pytest.mark.parametrize('case', CASES)
def test_services_get_the_expected_load_balancer_addresses(case):
    services, settings, expected = CASES[case]
    found = sorted(assign(services, Settings(LOOPBACK, **{'pool': LOOPBACK} | settings)).items())
    assert [','.join(text for e in a.entries for text in printed(e)) or a.message for _, a in found] == expected


METALLB = 'metallb.io/loadBalancerIPs'


@pytest.mark.parametrize(
    ('annotations', 'spec', 'address', 'warning'),
    [
        ({METALLB: f'{NET}.78'}, {}, f'{NET}.78', ''),
        ({METALLB: f'{NET}.78'}, {'held': f'{NET}.9'}, f'{NET}.78', ''),
        ({'metallb.universe.tf/loadBalancerIPs': f' {NET}.78', 'metallb.io/allow-shared-ip': 'a'}, {}, f'{NET}.78', ''),
        ({'kube-vip.io/loadbalancerIPs': f'{NET}.78'}, {}, f'{NET}.78', ''),
        ({'lbipam.cilium.io/ips': f'fd00::1, {NET}.78'}, {}, f'{NET}.78', 'fd00::1 of lbipam.cilium.io/ips'),
        ({METALLB: '192.0.2.1'}, {'held': f'{NET}.9'}, f'{NET}.9', 'is not in the pool'),
        ({METALLB: f'{NET}.2'}, {}, f'{NET}.3', f'Service default/b uses {NET}.2:80/TCP'),
        ({METALLB: f'{NET}.78'}, {'loadBalancerIP': f'{NET}.5'}, f'{NET}.5', 'loadBalancerIP takes precedence'),
        ({'metallb.io/address-pool': 'public'}, {}, f'{NET}.3', 'metallb.io/address-pool'),
        ({'service.beta.kubernetes.io/aws-load-balancer-internal': 'true'}, {}, f'{NET}.3', 'aws-load-balancer-int'),
        ({'service.beta.kubernetes.io/load-balancer-source-ranges': '127.0.0.0/8'}, {}, f'{NET}.3', ''),
        ({}, {'ports': [{'port': 9, 'protocol': 'SCTP'}]}, f'{NET}.3', '9/SCTP'),
    ],
)
def test_what_a_service_asks_of_other_load_balancers_is_done_or_named(annotations, spec, address, warning):
    services = [service('a', annotations=annotations, **spec), service('b', held=f'{NET}.2')]
    found = assign(services, Settings(LOOPBACK, LOOPBACK))['default/a']
    assert [entry['ip'] for entry in found.entries] == [address]
    assert [warning in text for text in found.ignored] == [True] * bool(warning), found.ignored


async def test_an_annotated_address_is_assigned_or_gets_a_warning(admin, controllers, until):
    async def told():
        events = (await admin.list(EVENTS, 'default')).items
        found = {(event['involvedObject']['name'], event['type']): event['message'] for event in events}
        return f'{NET}.78' in found.get(('a', 'Normal'), '') and METALLB in found.get(('b', 'Warning'), '')

    await admin.create(SERVICES, service('a', annotations={METALLB: f'{NET}.78'}))
    await admin.create(SERVICES, service('b', annotations={METALLB: '192.0.2.1'}))
    await controllers('loadbalancer')
    await until(told)


@pytest.mark.parametrize('text', ['x', '::1', '0.0.0.0', '127.1.0.9-127.1.0.1', '127.1.0.9/24', '1-2-3', '224.0.0.1'])
def test_an_invalid_address_pool_is_named_in_the_error(text):
    with pytest.raises(ValueError, match=f'^"{text}"'):
        Pool(f'127.1.0.1, {text}')


def of_ingress(*ports):
    made = service('a', *ports, annotations={INGRESS_ANNOTATION: 'true'})
    made['metadata']['labels'] = dict(PROXY_SERVICE_LABELS)
    return made


def taken(*numbers):
    return {'is_taken': lambda _service, _address, port: port[0] in numbers}


ON_THE_MACHINE = {
    'the lowest port that agents may bind stays': (service('a', 1023, 1024), {'lowest_port': 1024}, [21023, 1024]),
    'a port is not shifted onto another of its Service': (service('a', 80, 20080), {'lowest_port': 1024}, [80, 20080]),
    'nor beyond the highest port': (service('a', 45535, 45536), {'lowest_port': 50000}, [65535, 45536]),
    'the ingress leaves a web port to another program': (of_ingress(80, 443), taken(80), [20080, 443]),
    'but no unprivileged port': (of_ingress(1024), taken(1024), None),
    'another Service does not give way': (service('a', 80), taken(80), None),
    'nor at an address that it names': (service('a', 80, loadBalancerIP=f'{NET}.9'), taken(80), None),
    'nor at one that it holds': (service('a', 80, held=f'{NET}.9'), taken(80), None),
}  # fmt: skip


@pytest.mark.parametrize('case', ON_THE_MACHINE)
def test_a_port_is_served_at_its_own_number_at_a_shifted_one_or_not_at_all(case):
    made, settings, served = ON_THE_MACHINE[case]
    found = assign([made], Settings(LOOPBACK, LOOPBACK, **settings))['default/a']
    asked = made['spec']['ports']
    if served is None:
        assert not found.entries
        assert found.message.startswith(f'another program of the machine has the port {asked[0]["port"]}/TCP')
    else:
        [entry] = found.entries
        assert [port['port'] for port in entry.get('ports', asked)] == served


@pytest.mark.parametrize(
    ('settings', 'why'),
    [({'lowest_port': 1024}, 'Without root the'), (taken(80), 'Another program of the machine has a port, so the')],
)
def test_the_message_says_why_a_port_was_shifted(settings, why):
    found = assign([of_ingress(80)], Settings(LOOPBACK, LOOPBACK, **settings))['default/a']
    assert found.message.startswith(f'Assigned {NET}.1. {why} machine reaches port 80 at {NET}.1:20080')
