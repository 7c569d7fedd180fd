"""KubeSchedulerConfiguration files. The reference test checks the effect of the plugins' arguments."""

import random
import re

import pytest

from kcontrol.scheduler.config.file import parse_policy, read_policy
from kcontrol.scheduler.core import Core
from kcontrol.scheduler.podinfo import parse_pod
from kcore import goyaml
from kcore.bad_setting import BadSetting
from kcore.env import Env

HEAD = 'apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n'


def policy(text):
    return parse_policy(goyaml.load(HEAD + text))


def plugins(text):
    return f'profiles: [{{plugins: {{{text}}}}}]'


def args(plugin, text):
    return f'profiles: [{{pluginConfig: [{{name: {plugin}, args: {{{text}}}}}]}}]'


@pytest.fixture
def configured(bench):
    def configure(text):
        bench.core = Core(policy(text), random.Random(1), lambda: bench.now)
        return bench

    return configure


def test_an_extension_point_overrides_multi_point_which_overrides_the_defaults():
    text = """
      multiPoint: {disabled: [{name: '*'}], enabled: [{name: PrioritySort}, {name: DefaultBinder},
        {name: NodeAffinity, weight: 7}, {name: TaintToleration, weight: 4}, {name: NodeResourcesFit}]},
      filter: {enabled: [{name: NodePorts}, {name: NodeResourcesFit}], disabled: [{name: TaintToleration}]},
      score: {enabled: [{name: TaintToleration, weight: 9}]}, permit: null"""
    [profile] = policy(plugins(text)).profiles.values()
    assert [*profile.filters] == ['NodeResourcesFit', 'NodeAffinity', 'NodePorts']
    assert {p.name: p.weight for p in profile.scorers} == {
        'TaintToleration': 9,
        'NodeAffinity': 7,
        'NodeResourcesFit': 1,
    }


def test_a_profile_overrides_the_percentage_of_nodes(configured, node, pod):
    bench = configured(
        'percentageOfNodesToScore: 100\n'
        'profiles: [{schedulerName: a}, {schedulerName: b, percentageOfNodesToScore: 40}]'
    )
    bench.nodes(*(node(f'n{i}') for i in range(300)))
    found = [bench.core.attempt(parse_pod(pod('p', schedulerName=name))).feasible()[0] for name in 'ab']
    assert [nodes.bit_count() for nodes in found] == [300, 120]


def test_a_profile_without_preemption_waits_with_the_configured_back_off(configured, node, pod):
    bench = configured('podInitialBackoffSeconds: 4\n' + plugins("postFilter: {disabled: [{name: '*'}]}"))
    bench.nodes(node('n', cpu='1'))
    bench.pods(pod('low', cpu='1', nodeName='n'))
    assert not bench.failure(pod('vip', cpu='1', priority=9)).victims
    bench.nodes(node('m'))
    assert bench.core.idle_s() == 4


def test_an_ignored_group_covers_only_extended_resources(configured, node, pod):
    bench = configured(
        'leaderElection: {leaderElect: false}\n' + args('NodeResourcesFit', 'ignoredResourceGroups: [a.io, cpu]')
    )
    bench.nodes(node('n'))
    wanted = pod('p', containers=[{'name': 'c', 'resources': {'requests': {'a.io/x': 1, 'b.io/x': 1, 'cpu': 9}}}])
    assert ': 1 Insufficient b.io/x, 1 Insufficient cpu.' in bench.failure(wanted).message


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('profile: []', 'profile: unknown or not supported'),
        ('profiles: [x]', 'profiles[0]: must be a mapping'),
        ('profiles: [', '4:1: did not find'),
        ('profiles: [{}, {}]', 'schedulerName "default-scheduler" appears 2 times'),
        ('extenders: [{}]', 'extenders are not supported'),
        ('percentageOfNodesToScore: 101', 'must be at most 100'),
        ('podInitialBackoffSeconds: 11', 'podMaxBackoffSeconds must be at least'),
        (plugins('scoring: {}'), 'no extension point "scoring"'),
        (plugins('multiPoint: {enabled: [{name: Coscheduling}]}'), '"Coscheduling" is not supported at multiPoint'),
        (
            plugins('score: {enabled: [{name: NodePorts}]}'),
            'not supported at score; supported: DynamicResources, Image',
        ),
        (plugins('filter: {disabled: [{name: NodePort}]}'), '"NodePort" is not supported'),
        (plugins("multiPoint: {disabled: [{name: '*'}]}"), 'PrioritySort must be enabled'),
        (plugins("preBind: {disabled: [{name: '*'}]}"), 'must be enabled at reserve and preBind'),
        (args('GangScheduling', ''), 'pluginConfig.GangScheduling: unknown or not supported'),
        (args('DynamicResources', 'bindingTimeout: 1ms'), 'bindingTimeout: must be at least 1'),
        (args('DynamicResources', 'filterTimeout: 10'), 'filterTimeout: must be a duration'),
        (args('VolumeBinding', 'shape: [{}, {}]'), 'VolumeBinding.shape: the utilization must increase'),
        (args('NodeAffinity', 'kind: Other'), 'kind must be NodeAffinityArgs'),
        (args('NodeResourcesFit', 'scoringStrategy: {type: Most}'), "'MostAllocated'"),
        (args('NodeResourcesFit', 'scoringStrategy: {type: RequestedToCapacityRatio}'), 'require each other'),
        (args('NodeResourcesFit', 'ignoredResources: [a b]'), 'ignoredResources[0]: '),
        (
            args(
                'PodTopologySpread',
                'defaultConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule}]',
            ),
            'need defaultingType: List',
        ),
    ],
)
def test_a_mistake_in_the_configuration_is_named_in_one_line(tmp_path, text, message):
    path = tmp_path / 'scheduler.yaml'
    path.write_text(f'{HEAD}{text}\n')
    with pytest.raises(BadSetting, match=f'^--scheduler-config {path}:.*{re.escape(message)}.*$'):
        read_policy(path, Env.real())
