"""What a DeviceTaintRule reports. Source: pkg/controller/devicetainteviction."""

import pytest

from kcontrol.controllers.devicetaint.plan import forecast, progress

PENDING = 'True', 'PodsPendingEviction'


def pods(namespaces):
    return [{'metadata': {'namespace': namespace}} for namespace in namespaces]


@pytest.mark.parametrize(
    ('namespaces', 'evicted', 'condition'),
    [
        ('', 0, ('False', 'NotStarted', '')),
        ('', 1, ('False', 'Completed', '1 pod evicted since starting the controller.')),
        ('a', 0, (*PENDING, '1 pod needs to be evicted in 1 namespace.')),
        (
            'aab',
            2,
            (
                *PENDING,
                '3 pods need to be evicted in 2 different namespaces. 2 pods evicted since starting the controller.',
            ),
        ),
    ],
)
def test_a_rule_counts_the_pods_that_it_has_evicted_and_those_that_remain(namespaces, evicted, condition):
    assert progress(pods(namespaces), evicted) == condition


def test_a_rule_without_an_effect_says_what_it_would_evict():
    status, reason, message = forecast(2, 1, pods('aa'))
    assert (status, reason) == ('False', 'NoEffect')
    assert message.startswith(
        '2 published devices selected. 1 allocated device selected. 2 pods would be evicted in 1 namespace if'
    )
