"""The scheduler's verdicts fit into a header, and are reported only when they are new."""

import random

import pytest

from kcontrol.scheduler.core import VERDICTS_S, Core
from kcontrol.scheduler.plugins import DEFAULT_POLICY
from kcore.contracts.causes import CHARS_MAX, Cause, FilterVerdict


def add_node(core: Core, number: int, taint: str) -> None:
    spec = {'taints': [{'key': taint, 'effect': 'NoSchedule'}]}
    core.node_changed(None, {'metadata': {'name': f'{number:060}'}, 'spec': spec, 'status': {}})


def refused_pod(core: Core):
    core.pod_changed(None, {'metadata': {'name': 'p', 'namespace': 'n', 'uid': 'u'}, 'spec': {'containers': []}})
    return core.next().pod


@pytest.mark.parametrize('unique', [0, 500])
def test_the_verdicts_of_a_thousand_nodes_fit_into_the_header(unique):
    core = Core(DEFAULT_POLICY, random.Random(1), lambda: 0.0)
    for number in range(1_000):
        add_node(core, number, f't{number}' if number < unique else 'common')
    header = Cause(verdicts=core.new_verdicts(refused_pod(core))).header()
    largest = FilterVerdict.parse_all(Cause.parse(header).verdicts)[0]
    assert len(header) <= CHARS_MAX
    assert (largest.total, largest.filters['NodeResourcesFit']) == (1_000 - unique, 'Too many pods')


def test_verdicts_are_repeated_only_after_a_change_or_an_hour():
    now = 0.0
    core = Core(DEFAULT_POLICY, random.Random(1), lambda: now)
    add_node(core, 1, 'one')
    pod = refused_pod(core)
    assert 'one' in core.new_verdicts(pod)
    assert not core.new_verdicts(pod)
    add_node(core, 1, 'two')
    assert 'two' in core.new_verdicts(pod)
    now += VERDICTS_S
    assert 'two' in core.new_verdicts(pod)
