"""Which gaps a container has, how a node records them, and what a run then reports."""

import pytest

from kcore.contracts.components import BUILT_IN_IMAGE
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import FILE, Gap
from kcore.env import Env
from knode.node.linux.userns import UserIdMode
from knode.pods.gaps import gaps_of
from knode.runtime.driver import Capabilities, Limits
from knode.runtime.facts import AttemptFacts
from kubeling.gaps import EXPLANATIONS, GapPolicy, GapReport, parse_names
from tests.support.paths import ROOT

ENV = Env.real()
LIMITED = Limits(cpu_milli=100, memory_bytes=1 << 20)
IMAGE = AttemptFacts(own_root=True, cgroups=('a group',))
ROOTS = Capabilities(ids=UserIdMode.ROOT, controllers=('cpu', 'memory'))


@pytest.mark.parametrize(
    ('facts', 'limits', 'can', 'names'),
    [
        (IMAGE, LIMITED, ROOTS, ''),
        (IMAGE, Limits(cpu_request_milli=100), Capabilities(ids=UserIdMode.RANGE), ''),
        (IMAGE, LIMITED, Capabilities(ids=UserIdMode.RANGE, controllers=('memory',)), 'cpu-limits'),
        (IMAGE, Limits(), Capabilities(ids=UserIdMode.SINGLE), 'file-permissions'),
        (IMAGE, LIMITED, Capabilities(ids=UserIdMode.TRACED), 'cpu-limits memory-limits'),
        (AttemptFacts(image_id='catalogue://nginx'), LIMITED, ROOTS, 'stand-ins cpu-limits memory-limits'),
        (IMAGE, LIMITED, Capabilities(simulated=True), 'simulated-pods'),
    ],
)
def test_a_container_has_only_the_gaps_that_concern_it(facts, limits, can, names):
    assert list(gaps_of(facts, limits, can)) == names.split()


@pytest.fixture
def node(tmp_path):
    (tmp_path / 'node-1').mkdir()
    return tmp_path / 'node-1'


def pod(name, namespace='default', image='web'):
    return {'metadata': {'name': name, 'namespace': namespace}, 'spec': {'containers': [{'image': image}]}}


def report_of(node, since=0.0):
    report = GapReport()
    report.add_cluster(ENV.disk, node.parent, since=since)
    return report


def test_many_pods_with_one_gap_give_one_line_and_a_small_file(node):
    recorder = GapRecorder(ENV, node)
    for n in range(1000):
        recorder.record(Gap.CPU_LIMITS, pod(f'p{n // 2}'))
    _, line = report_of(node).lines()
    assert line.startswith('  cpu-limits: CPU limits were not enforced (default/p0, default/p1 and more). Run ')
    assert (node / FILE).stat().st_size < 200


def test_a_gap_outlasts_its_agent_and_can_be_left_out_by_its_time(node):
    GapRecorder(ENV, node).record(Gap.STAND_INS, pod('old'))
    restart = ENV.clock.wall().timestamp()
    GapRecorder(ENV, node).record(Gap.CPU_LIMITS, pod('new'))
    assert report_of(node).pods == {'stand-ins': ['default/old'], 'cpu-limits': ['default/new']}
    assert report_of(node, restart).pods == {'cpu-limits': ['default/new']}


def test_a_summary_says_once_that_the_pods_were_traced_which_fails_no_run(node):
    recorder = GapRecorder(ENV, node, traced=True)
    limits = frozenset({Gap.CPU_LIMITS, Gap.MEMORY_LIMITS})
    for gap in limits:
        recorder.record(gap, pod('p'))
    assert '\n'.join(GapPolicy().summary(report_of(node), '--accept')).count('no isolation') == 1
    accepting = GapPolicy(is_strict=True, accepted=limits)
    assert accepting.summary(report_of(node), '--accept') == []
    assert not accepting.fails(report_of(node))


@pytest.mark.parametrize('component', ['api-1', 'manager-2', 'manager-1/ingress-1', 'node-1'])
def test_a_gap_lists_each_of_its_cases_once_with_its_first_object(node, component):
    recorder = GapRecorder(ENV, node.parent / component)
    for name in ('a', 'b'):
        recorder.record_case(Gap.INGRESS, 'A limit was ignored.', f'Ingress default/{name}')
    recorder.record_case(Gap.INGRESS, 'A path was served.', 'Ingress default/c')
    _, gap, *cases = report_of(node).lines()
    assert gap.startswith('  ingress: ')
    assert cases == ['    Ingress default/a: A limit was ignored.', '    Ingress default/c: A path was served.']
    assert GapPolicy(is_strict=True).fails(report_of(node))
    assert not GapPolicy(is_strict=True, accepted=frozenset({Gap.INGRESS})).fails(report_of(node))


def test_a_built_in_feature_is_named_and_fails_no_run(node):
    GapRecorder(ENV, node).record_case(Gap.BUILT_IN_FEATURES, 'It got the default class.', 'Ingress default/a')
    strict = GapPolicy(is_strict=True)
    assert strict.summary(report_of(node), '--accept')[1:] == ['    Ingress default/a: It got the default class.']
    assert not strict.fails(report_of(node))
    assert GapPolicy(accepted=frozenset({Gap.BUILT_IN_FEATURES})).summary(report_of(node), '--accept') == []


def test_a_list_of_the_first_version_opens(node):
    (node / FILE).write_text('{"version": 1, "gaps": {"devices": {"pods": ["default/p"], "time": 1, "traced": false}}}')
    GapRecorder(ENV, node).record_case(Gap.VOLUMES, 'It was too full.', 'PersistentVolumeClaim default/c')
    assert report_of(node).unaccepted(()) == [Gap.DEVICES, Gap.VOLUMES]


def test_the_pods_of_the_cluster_itself_have_no_gaps(node):
    GapRecorder(ENV, node).record(Gap.SIMULATED_PODS, pod('coredns', 'kube-system', f'{BUILT_IN_IMAGE}knode'))
    assert report_of(node).lines() == []


@pytest.mark.parametrize('content', [b'', b'{"gaps": []}', b'{"gaps": {"of-the-future": {}}}'])
def test_a_damaged_record_fails_a_strict_run_that_accepts_every_gap(node, content):
    (node / FILE).write_bytes(content)
    GapRecorder(ENV, node).record(Gap.CPU_LIMITS, pod('p'))
    assert GapPolicy(is_strict=True, accepted=frozenset(Gap)).fails(report_of(node))
    assert 'gaps.json is damaged' in report_of(node).lines()[1]


def test_a_misspelt_gap_is_refused_with_the_right_names():
    assert parse_names(['cpu-limits, devices', 'devices,']) == {Gap.CPU_LIMITS, Gap.DEVICES}
    with pytest.raises(ValueError, match=r'no gap is named "cpu"; there are .*cpu-limits'):
        parse_names(['cpu'])


def test_every_gap_has_a_remedy_and_a_row_in_the_manual():
    page = (ROOT / 'docs/test/strict.md').read_text()
    assert [gap for gap in Gap if f'| `{gap}` |' not in page] == [Gap.CONTROLLERS]
    assert set(Gap) - set(EXPLANATIONS) == {Gap.BUILT_IN_FEATURES, Gap.CONTROLLERS}
