"""The verdicts of the twin for pods, and that its answers, known differences and planted faults are up to date."""

import asyncio
import copy
import json
import re
from collections import Counter

import pytest

from tests.support.paths import ROOT
from tests.support.rig import VirtualNode
from tests.twin.pods.answers import RECORDED, Answers
from tests.twin.pods.command import REAL_RUNS, RECORDED_SEEDS
from tests.twin.pods.generator import generated
from tests.twin.pods.planted import FAULTS
from tests.twin.pods.scenario import build, written
from tests.twin.pods.verdicts import TOLERANCE_S, Difference, Verdict, agree, fisher, judge, known_differences


def test_every_scenario_has_two_real_runs_that_reached_their_end():
    answers = Answers.load(RECORDED)
    for scenario in (*written(), *map(generated, RECORDED_SEEDS)):
        runs = answers.runs(scenario)
        assert len(runs) >= REAL_RUNS, f'{scenario.name}: run ./scripts/twin pods --real KUBECONFIG --record'
        assert [key for run in runs for key in run if key.startswith(('missed', 'refused'))] == [], scenario.name


def test_the_manual_says_how_many_scenarios_the_tests_leave_out():
    counts = Counter(scenario.depends for scenario in written())
    assert counts.keys() == {'', 'timer', 'probe', 'speed', 'machine'}
    sentence = f'leaves out {counts["speed"] + counts["machine"]} of the {counts.total()} written scenarios'
    assert sentence in (ROOT / 'docs/develop/testing.md').read_text()


@pytest.mark.parametrize(
    ('name', 'stop_for'),
    [
        ('termination: the grace period', '1h'),
        ('termination: a deletion with a shorter grace period', '1h'),
        ('hooks: preStop sleeps', '0'),
        ('hooks: preStop outlasts the grace period', '0'),
        ('hooks: preStop uses up part of the grace period', '1h'),
        ('probes: the grace period of a probe', '1h'),
    ],
)
def test_on_virtual_time_a_pod_ends_as_late_as_under_a_real_kubelet(tmp_path, name, stop_for):
    """A simulated container runs no program, so annotations say that it ignores SIGTERM, or fails its probe."""
    (scenario,) = (one for one in written() if one.name == name)
    spec = copy.deepcopy(scenario.pod['spec'])
    steps = dict(scenario.steps)
    node = VirtualNode(tmp_path)
    (container,) = spec['containers']
    container['image'] = 'busybox'
    if 'exec' in container.get('lifecycle', {}).get('preStop', {}):
        _, seconds = container['lifecycle']['preStop']['exec']['command']
        container['lifecycle'] = {'preStop': {'sleep': {'seconds': int(seconds)}}}

    async def script():
        pod = node.create('p', {'stop-for': stop_for}, **spec)
        await asyncio.sleep(10)
        if 'delete' in steps:
            node.delete('p', steps['delete'] or pod['spec']['terminationGracePeriodSeconds'])
        else:
            annotations = pod['metadata']['annotations'] | {'simulated.kubeling.dev/live': 'false'}
            node.write(pod | {'metadata': pod['metadata'] | {'annotations': annotations}})
        await asyncio.sleep(100)

    node.run(script)
    ours_s = min(at for at, _, status in node.told if status['phase'] in ('Succeeded', 'Failed')) - 10
    runs = Answers.load(RECORDED).runs(scenario)
    real_s = min(float(run[f'seconds: step 3, until {steps["time"]}']) for run in runs)
    assert real_s - TOLERANCE_S <= ours_s <= real_s  # the real time includes the work of the kubelet and the runtime


@pytest.mark.parametrize(
    ('depends', 'key', 'there', 'here', 'is_excused'),
    [
        ('timer', 'seconds: x', '12', '25', True),
        ('timer', 'seconds: x', '12', '2', False),
        ('timer', 'seconds: x', '12', 'never', False),
        ('timer', 'events: all', 'Normal Started main', 'Normal Started main, Warning Unhealthy main', False),
        ('probe', 'events: all', 'Normal Started main', 'Normal Started main, Warning Unhealthy main', True),
        ('probe', 'events: all', 'Normal Started main', 'Warning Unhealthy main', False),
        ('probe', 'status: x', 'Running', 'Running and Ready', False),
        ('', 'seconds: x', '12', '25', False),
    ],
)
def test_load_excuses_only_a_late_timer_and_the_event_of_a_failed_probe(depends, key, there, here, is_excused):
    assert Difference('namespaces', 'x', key, there, here).can_come_from_load(depends) is is_excused


def test_no_scenario_names_an_image_of_another_registry():
    text = json.dumps([(s.pod, s.objects, s.steps) for s in (*written(), *map(generated, RECORDED_SEEDS))])
    assert set(re.findall(r'"image": "([^/"]*)', text)) == {'REGISTRY'}


def test_the_answers_of_a_changed_scenario_are_not_used():
    answers = Answers('v1.33.4', 'containerd')
    answers.add(build('one', {'run': 'echo a'}), {'log: main': 'a'})
    assert answers.runs(build('one', {'run': 'echo a'})) == [{'log: main': 'a'}]
    assert answers.runs(build('one', {'run': 'echo b'})) == []


def test_a_known_difference_is_open_or_has_its_row_in_the_manual():
    page = (ROOT / 'docs/reference/divergences.md').read_text()
    assert [entry for entry in known_differences() if bool(entry.row) == bool(entry.open)] == []
    assert [entry.row for entry in known_differences() if entry.row not in page] == []


def test_each_planted_fault_still_has_its_place_and_its_scenario():
    names = {scenario.name for scenario in written()}
    for fault in FAULTS:
        assert (ROOT / 'knode' / 'pods' / fault.path).read_text().count(fault.old) == 1, fault.what
        assert fault.scenario in names


def test_only_what_the_real_runs_agree_on_is_compared():
    real = [{'log: a': '1', 'log: b': '1', 'log: c': '1'}, {'log: a': '1', 'log: b': '2', 'log: c': '1'}]
    ours = {'log: a': '1', 'log: b': '3', 'log: d': '1'}
    one_sided = [
        Difference('tracing', 'x', 'log: c', '1', 'absent'),
        Difference('tracing', 'x', 'log: d', 'absent', '1'),
    ]
    assert judge('tracing', 'x', real, ours) == Verdict(compared=3, unsteady=1, differences=one_sided)


def test_fishers_test_gives_the_value_of_his_tea_tasting():
    assert fisher(4, 4, 0, 4) == pytest.approx(2 / 70)
    assert fisher(3, 4, 1, 4) == pytest.approx(34 / 70)


@pytest.mark.parametrize(
    ('kind', 'there', 'near', 'far'),
    [('seconds', '20', '26', '28'), ('seconds', '1', '4', 'never'), ('rate', '11/60', '4/45', '36/45')],
)
def test_times_and_rates_have_a_tolerance(kind, there, near, far):
    assert agree(kind, there, near)
    assert not agree(kind, there, far)


@pytest.mark.parametrize(
    ('kind', 'worse', 'better'),
    [
        ('inside', 'exit 1: denied', 'exit 0: '),
        ('exec', 'refused', 'exit 0: '),
        ('status', 'Failed; main terminated StartError 128', 'Running; main running'),
        ('status', 'Running; main running started', 'Running and Ready; main running started ready'),
        ('sequence', 'Pending > Running, never Ready', 'Pending > Running, and Ready'),
        ('seconds', '60', '1'),
        ('rate', '11/60', '36/45'),
    ],
)
def test_a_difference_is_a_false_green_if_ours_is_the_better_side(kind, worse, better):
    assert Difference('namespaces', 'x', f'{kind}: y', there=worse, here=better).is_false_green
    assert not Difference('namespaces', 'x', f'{kind}: y', there=better, here=worse).is_false_green
