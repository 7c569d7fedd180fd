"""Kubernetes' rules for the nodes, the pods, the rollout and the status of a DaemonSet.

Source: pkg/controller/daemon/daemon_controller.go, update.go, util/daemonset_util.go.

A fleet is a list with one text for each node, such as `NoSchedule: old ready, new pending`. That is the effect of the
node's taint, if it has one, and its pods from the oldest on. The pods of node 0 are named `0a`, `0b` and so on.
"""

from kcontrol.controllers.daemonset.placement import (
    GENERATION_ANNOTATION,
    GENERATION_LABEL,
    fits,
    node_of,
    pod_for,
    tolerations,
)
from kcontrol.controllers.daemonset.plan import BURST_MAX, is_updated, plan, plan_status
from kcontrol.revisions import HASH_LABEL
from kcore.meta.objects import name_of
from tests.support.kcontrol.fixtures import NOW
from tests.support.kcontrol.pod_states import MIN_READY_S, before, pod_in
from tests.support.rules import rules

ON_DELETE = {'type': 'OnDelete'}
REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution'


def rolling(unavailable=0, surge=0):
    return {'type': 'RollingUpdate', 'rollingUpdate': {'maxUnavailable': unavailable, 'maxSurge': surge}}


def daemon_set(strategy=ON_DELETE, *, meta=None, **pod_spec):
    metadata = {'name': 'd', 'namespace': 'default', 'uid': 'd', 'generation': 7, 'creationTimestamp': before(50)}
    spec = {'updateStrategy': strategy, 'minReadySeconds': MIN_READY_S, 'template': {'spec': pod_spec}}
    return {'metadata': metadata | (meta or {}), 'spec': spec}


def affinity(*terms):
    return {'nodeAffinity': {REQUIRED: {'nodeSelectorTerms': [*terms]}}}


def named(*values, key='metadata.name', operator='In'):
    return {'matchFields': [{'key': key, 'operator': operator, 'values': [*values]}]}


def nodes_and_pods(fleet):
    """The word `vanished` in place of a taint leaves the node out."""
    nodes = []
    pods = []
    for number, text in enumerate(fleet):
        effect, _, listed = text.rpartition(': ')
        if effect != 'vanished':
            taints = [{'key': 'k', 'effect': effect}] if effect else []
            nodes.append({'metadata': {'name': str(number)}, 'spec': {'taints': taints}})
        for place, words in enumerate(filter(None, listed.split(', '))):
            revision, state = words.split(maxsplit=1)
            pod = pod_in(state, f'{number}{"abcd"[place]}', age=3600 - place, node=str(number))
            pod['metadata']['labels'] = {HASH_LABEL: revision}
            pod['spec']['affinity'] = affinity(named(str(number)))
            pods.append(pod)
    return nodes, pods[::-1]


def steps(strategy, fleet):
    """The steps of a pass: `+0` creates a pod on node 0, `-0a` deletes one, and `!0a` does so with back-off."""
    decided = plan(daemon_set(strategy), *nodes_and_pods(fleet), 'new', NOW)
    deletions = [f'-{name_of(pod)}' for pod in decided.delete] + [f'!{name_of(pod)}' for pod in decided.failed]
    return ' '.join(sorted([f'+{node}' for node in decided.create] + deletions))


@rules('fleet expected', {
    'a node without a pod gets one': (['new ready', ''], '+1'),
    'a pod that waits for the scheduler is enough': (['new unscheduled'], ''),
    'a terminating pod is replaced when it is gone': (['new ready terminating'], ''),
    'or when it has ended': (['new failed terminating'], '+0'),
    'a failed pod is deleted with back-off': (['new failed'], '!0a'),
    'a succeeded pod is deleted at once': (['new succeeded'], '-0a'),
    'of several pods the oldest stays': (['old unready, new ready, new ready'], '-0b -0c'),
    'a scheduled pod stays before an older one': (['new unscheduled, new pending'], '-0a'),
    'an ended or terminating pod displaces none': (['new failed, new ready terminating, new ready'], '!0a'),
    'NoSchedule keeps a new pod away, and lets one stay': (['NoSchedule: ', 'NoSchedule: new ready'], ''),
    'NoExecute removes all pods':
        (['NoExecute: ', 'NoExecute: new ready, new failed, new ready terminating'], '-1a -1b'),
    'of the pods of a vanished node only the unscheduled go':
        (['vanished: new ready, new unscheduled, new unscheduled terminating'], '-0b'),
    'OnDelete replaces no pod': (['old ready', 'old unready'], ''),
})  # fmt: skip
def test_each_node_that_fits_has_one_pod(fleet, expected):
    assert steps(ON_DELETE, fleet) == expected


OLD = 'old ready'


@rules('strategy fleet expected', {
    'old pods go within maxUnavailable': (rolling(2), [OLD] * 3, '-0a -1a'),
    'a percentage is rounded up': (rolling('34%'), [OLD] * 3, '-0a -1a'),
    'it is taken of the nodes that should have a pod': (rolling('50%'), [OLD, OLD, 'NoSchedule: '], '-0a'),
    'if both limits are zero, one pod goes': (rolling('0%'), [OLD] * 2, '-0a'),
    'but none if no node should have a pod': (rolling('50%'), [f'NoSchedule: {OLD}'], ''),
    'an available new pod frees its place': (rolling(1), ['new ready', OLD], '-1a'),
    'a new pod takes it until minReadySeconds are over': (rolling(1), ['new fresh', OLD], ''),
    'so does a node without a pod': (rolling(1), ['', OLD], '+0'),
    'so does a terminating pod': (rolling(1), ['old ready terminating', OLD], ''),
    'so does an unavailable pod on a node that gets no new one': (rolling(1), ['NoSchedule: new unready', OLD], ''),
    'unavailable old pods all go, and use up the limit': (rolling(1), [OLD, 'old unready', 'old fresh'], '-1a -2a'),
    'a failed old pod keeps its back-off': (rolling(1), ['old failed', OLD], '!0a'),
    'a node that gets no new pod loses its old one too': (rolling(1), [f'NoSchedule: {OLD}'], '-0a'),
    'without a surge, no second pod runs on a node': (rolling(1), ['new unready, old ready'], '-0b'),
})  # fmt: skip
def test_a_rollout_without_a_surge_deletes_old_pods_first(strategy, fleet, expected):
    assert steps(strategy, fleet) == expected


@rules('surge fleet expected', {
    'new pods come within maxSurge': (2, [OLD] * 3, '+0 +1'),
    'a percentage is rounded up': ('34%', [OLD] * 3, '+0 +1'),
    'the old pod stays until the new one is available': (1, [f'{OLD}, new fresh', OLD], ''),
    'then it goes, and the next node follows': (1, [f'{OLD}, new ready', OLD], '+1 -0a'),
    'an unready old pod does not wait': (1, ['old unready, new pending'], '-0a'),
    'one that is only not available yet does': (1, ['old fresh, new pending'], ''),
    'a node whose old pod is unavailable gets a new one beyond the limit':
        (1, [f'{OLD}, new pending', 'old fresh', OLD], '+1'),
    'an updated node is left alone': (1, ['new unready', OLD], '+1'),
    'a terminating pod is replaced at once': (1, ['new ready terminating'], '+0'),
    'so is a failed one': (1, ['new failed'], '!0a +0'),
    'but not on a node that gets no new pod': (1, ['NoSchedule: new failed'], '!0a'),
    'of each template the oldest pod stays': (1, [f'{OLD}, new pending, {OLD}, new ready'], '-0c -0d'),
    'where no new pod may come, an unavailable old one goes': (1, ['NoSchedule: old unready', 'new pending'], '-0a'),
    'an available one stays while a pod is missing elsewhere': (1, [f'NoSchedule: {OLD}', 'new pending'], ''),
    'an empty node serves nothing': (1, [f'NoSchedule: {OLD}', ''], '+1'),
    'as many go as are not needed':
        (1, [f'NoSchedule: {OLD}', f'NoSchedule: {OLD}', 'new ready', 'new pending'], '-0a'),
    'a surging node serves by its old pod': (1, [f'NoSchedule: {OLD}', f'{OLD}, new pending'], '-0a'),
    'a percentage of no nodes moves no available pod': ('50%', [f'NoSchedule: {OLD}'], ''),
    'a surge that has begun goes on even then': ('50%', [f'NoSchedule: {OLD}, new pending'], ''),
})  # fmt: skip
def test_a_rollout_with_a_surge_creates_new_pods_first(surge, fleet, expected):
    assert steps(rolling(surge=surge), fleet) == expected


def test_on_delete_ignores_the_surge_of_an_earlier_strategy():
    assert steps(rolling(surge=1) | ON_DELETE, [f'{OLD}, new pending']) == '-0b'


def test_a_pass_creates_a_limited_number_of_pods():
    assert len(steps(ON_DELETE, [''] * 300).split()) == BURST_MAX


@rules('fleet seconds', {
    'a ready pod becomes available': (['new ready', 'new fresh'], 6),
    'a terminating one does not': (['new fresh terminating'], None),
})  # fmt: skip
def test_a_daemon_set_is_looked_at_again_when_a_pod_becomes_available(fleet, seconds):
    assert plan(daemon_set(), *nodes_and_pods(fleet), 'new', NOW).recheck_s == seconds


@rules('fleet figures', {
    'an available new pod counts everywhere': (['new ready'], (1, 1, 1, 1, 1, 0, 0)),
    'a node without a pod is unavailable': ([''], (1, 0, 0, 0, 0, 1, 0)),
    'a pod is ready before it is available': (['old fresh'], (1, 1, 0, 1, 0, 1, 0)),
    'the oldest pod speaks for its node': (['old unready, new ready'], (1, 1, 0, 0, 0, 1, 0)),
    'a pod on a node that should have none is misscheduled':
        (['NoSchedule: new ready', 'NoSchedule: '], (0, 0, 0, 0, 0, 0, 1)),
})  # fmt: skip
def test_the_status_counts_nodes(fleet, figures):
    """The figures are: desired, scheduled, updated, ready, available, unavailable, misscheduled."""
    optional = ('updatedNumberScheduled', 'numberAvailable', 'numberUnavailable')
    names = ('desiredNumberScheduled', 'currentNumberScheduled', optional[0], 'numberReady', *optional[1:])
    counts = dict(zip((*names, 'numberMisscheduled'), figures, strict=True))
    made = daemon_set() | {'status': {'collisionCount': 2, **dict.fromkeys(counts, 99)}}
    shown = {name: count for name, count in counts.items() if count or name not in optional}
    assert plan_status(made, *nodes_and_pods(fleet), 'new', NOW) == shown | {
        'collisionCount': 2,
        'observedGeneration': 7,
    }


@rules('generation labels age updated', {
    'by the hash of its template': ('1', {HASH_LABEL: 'new', GENERATION_LABEL: '2'}, 9, True),
    'an adopted pod also by its generation': ('1', {GENERATION_LABEL: '1'}, 99, True),
    'even if it was made in the same second as the set': ('1', {GENERATION_LABEL: '1'}, 50, True),
    'not by another generation': ('1', {GENERATION_LABEL: '2'}, 99, False),
    'not if neither has a generation': (None, {}, 99, False),
    'unlike on Kubernetes, an own pod not by its generation': ('1', {GENERATION_LABEL: '1'}, 9, False),
})  # fmt: skip
def test_a_pod_counts_as_updated(generation, labels, age, updated):
    made = daemon_set(meta={'annotations': {GENERATION_ANNOTATION: generation} if generation else {}})
    pod = pod_in('ready', 'a', age=age)
    pod['metadata']['labels'] = labels
    assert is_updated(made, 'new', pod) is updated


def test_a_new_pod_has_the_generation_of_the_template_and_not_that_of_the_set():
    made = daemon_set(meta={'annotations': {GENERATION_ANNOTATION: '3'}})
    assert pod_for(made, 'n', 'new')['metadata']['labels'] == {HASH_LABEL: 'new', GENERATION_LABEL: '3'}


def test_a_pod_of_a_set_without_that_annotation_has_the_generation_of_the_set():
    assert pod_for(daemon_set(), 'n', 'new')['metadata']['labels'][GENERATION_LABEL] == '7'


def labelled(value):
    return {'matchExpressions': [{'key': 'disk', 'operator': 'In', 'values': [value]}]}


@rules('spec runs', {
    'the node that the template names': ({'nodeName': 'n'}, True),
    'no other': ({'nodeName': 'other'}, False),
    'a node with all labels of the selector': ({'nodeSelector': {'disk': 'ssd'}}, True),
    'none that lacks one': ({'nodeSelector': {'disk': 'ssd', 'zone': 'a'}}, False),
    'a node that one term of the affinity matches': ({'affinity': affinity(labelled('old'), labelled('ssd'))}, True),
    'a term may name it': ({'affinity': affinity(named('n'))}, True),
    'none that no term matches': ({'affinity': affinity(labelled('old'), named('other'))}, False),
})  # fmt: skip
def test_the_template_selects_the_nodes(spec, runs):
    node = {'metadata': {'name': 'n', 'labels': {'disk': 'ssd'}}}
    assert fits(daemon_set(**spec), node) == (runs, runs)


UNREACHABLE = {'key': 'node.kubernetes.io/unreachable', 'operator': 'Exists', 'effect': 'NoExecute'}


@rules('own kept', {
    'one of another key stays': (UNREACHABLE | {'key': 'k', 'tolerationSeconds': 5}, True),
    'one of another operator stays': (UNREACHABLE | {'operator': 'Equal'}, True),
    'one that every daemon has loses its time limit': (UNREACHABLE | {'tolerationSeconds': 5}, False),
})  # fmt: skip
def test_a_daemon_pod_has_the_tolerations_of_its_template_and_those_of_all_daemons(own, kept):
    common = tolerations({})
    others = [each for each in common if each != UNREACHABLE]
    assert tolerations({'tolerations': [own]}) == ([own, *common] if kept else [UNREACHABLE, *others])


def test_a_pod_is_tied_to_its_node_and_keeps_its_other_affinities():
    preferred = {'preferredDuringSchedulingIgnoredDuringExecution': [{'weight': 1}]}
    given = {'podAffinity': {}, 'nodeAffinity': affinity(labelled('ssd'))['nodeAffinity'] | preferred}
    tied = pod_for(daemon_set(affinity=given), 'n', 'new')['spec']['affinity']
    assert tied == {'podAffinity': {}, 'nodeAffinity': affinity(named('n'))['nodeAffinity'] | preferred}


@rules('spec node', {
    'the one that it is bound to': ({'nodeName': 'n', 'affinity': affinity(named('other'))}, 'n'),
    'else the one that its affinity names': ({'affinity': affinity(labelled('ssd'), named('n'))}, 'n'),
    'not one that it avoids': ({'affinity': affinity(named('n', operator='NotIn'))}, ''),
    'not the value of another field': ({'affinity': affinity(named('n', key='metadata.uid'))}, ''),
    'none if the term is empty': ({'affinity': affinity(named())}, ''),
    'none without an affinity': ({}, ''),
})  # fmt: skip
def test_a_pod_belongs_to_a_node(spec, node):
    assert node_of({'spec': spec}) == node
