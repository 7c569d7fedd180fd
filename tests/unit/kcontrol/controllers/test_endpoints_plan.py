"""The Endpoints and EndpointSlices of a Service."""

import dataclasses

import pytest

from kcontrol.controllers.endpoints import plan as endpoints
from kcontrol.controllers.endpointslice import plan as slices
from kcore.steps import at_once
from tests.support.kcontrol.plan_inputs import pod

__all__ = ['pod']

SERVICE = {
    'metadata': {'name': 'web', 'namespace': 'default', 'uid': 's', 'labels': {'team': 'x'}},
    'spec': {
        'selector': {'app': 'web'},
        'clusterIP': 'None',
        'ports': [{'name': 'h', 'port': 1, 'targetPort': 'http'}, {'name': 'm', 'port': 9, 'protocol': 'UDP'}],
    },
}


def test_endpoints_and_slices_of_a_service_match_the_golden_files(pod, golden):
    pods = [
        pod('b', ip='127.64.0.2'),
        pod('a', ip='127.64.0.3', ready_for=None),
        pod('c', ip='127.64.0.4', deleting=True),
        pod('d', ip='127.64.0.5', phase='Succeeded'),
        pod('e', ip=''),
    ]
    golden('endpoints', at_once(endpoints.plan(SERVICE, pods)))
    golden('endpointslices', dataclasses.asdict(at_once(slices.plan(SERVICE, pods, [], {'n1': 'zone-1'}))))


@pytest.mark.parametrize(
    ('ready', 'ending', 'published', 'conditions'),
    [
        (True, False, False, (True, True, False)),
        (True, True, False, (False, True, True)),
        (False, False, False, (False, False, False)),
        (False, False, True, (True, False, False)),
        (False, True, True, (True, False, True)),
    ],
)
def test_an_endpoint_slice_says_whether_each_pod_is_serving(pod, ready, ending, published, conditions):
    """Source: endpointslice/utils.go, podToEndpoint."""
    service = {**SERVICE, 'spec': {**SERVICE['spec'], 'publishNotReadyAddresses': published}}
    one = pod('a', ip='127.64.0.2', deleting=ending, **({} if ready else {'ready_for': None}))
    shown = slices.endpoint(one, service, '')['conditions']
    assert (shown['ready'], shown['serving'], shown['terminating']) == conditions


def test_slices_are_changed_no_more_than_necessary(pod):
    pods = [pod(f'p{i:03}', ip=f'127.64.1.{i}') for i in range(150)]
    made = [
        dict(s, metadata={**s['metadata'], 'name': f's{i}', 'uid': f's{i}'})
        for i, s in enumerate(at_once(slices.plan(SERVICE, pods, [], {})).create)
    ]
    assert [len(s['endpoints']) for s in made] == [100, 50]
    assert at_once(slices.plan(SERVICE, pods, made, {})) == slices.SlicePlan((), (), ())
    more = at_once(slices.plan(SERVICE, [*pods, pod('new', ip='127.64.2.1')], made, {}))
    assert [s['metadata']['name'] for s, _ in more.update] == ['s1']
    fewer = at_once(slices.plan(SERVICE, pods[1:], made, {}))
    assert [s['metadata']['name'] for s, _ in fewer.update] == ['s0']
    none = at_once(slices.plan(SERVICE, [], made, {}))
    ((_, emptied),) = none.update
    assert (none.create, len(none.delete), emptied['endpoints'], emptied['ports']) == ((), 1, None, None)


def test_addresses_over_the_capacity_are_truncated_and_annotated(pod):
    pods = [pod(f'p{i}', ip=f'127.65.{i // 250}.{i % 250}') for i in range(endpoints.CAPACITY + 5)]
    made = at_once(endpoints.plan(SERVICE, pods))
    assert sum(len(s['addresses']) for s in made['subsets']) == endpoints.CAPACITY
    assert made['metadata']['annotations'] == {endpoints.OVER_CAPACITY: 'truncated'}


def test_a_slice_has_the_application_protocol_of_each_port_that_names_one(pod):
    ports = [{'name': 'h', 'port': 80, 'appProtocol': 'kubernetes.io/h2c'}, {'name': 'm', 'port': 9}]
    service = {**SERVICE, 'spec': {**SERVICE['spec'], 'ports': ports}}
    [created] = at_once(slices.plan(service, [pod('a')], [], {})).create
    assert created['ports'] == [port | {'protocol': 'TCP'} for port in ports]
