"""Changes that cannot help leave a pod parked. The reference test checks that every helpful change wakes it."""

import pytest

from kcontrol.scheduler.nodeinfo import HOSTNAME_LABEL
from kcontrol.scheduler.queue import Place
from kcontrol.scheduler.terms import REQUIRED


def term(app):
    return {'topologyKey': HOSTNAME_LABEL, 'labelSelector': {'matchLabels': {'app': app}}}


PORT = [{'name': 'c', 'ports': [{'hostPort': 80}]}]
SPECS = {
    'NodeResourcesFit': {'cpu': '3'},
    'NodePorts': {'containers': PORT},
    'NodeAffinity': {'nodeSelector': {'disk': 'ssd'}},
    'affinity': {'affinity': {'podAffinity': {REQUIRED: [term('absent')]}}},
    'anti-affinity': {'affinity': {'podAntiAffinity': {REQUIRED: [term('db')]}}},
    'PodTopologySpread': {'topologySpreadConstraints': [term('db') | {'maxSkew': 1, 'minDomains': 2}]},
    'VolumeBinding': {'volumes': [{'persistentVolumeClaim': {'claimName': 'absent'}}]},
}


@pytest.mark.parametrize('rule', SPECS)
def test_unrelated_pods_claims_and_heartbeats_wake_no_pod(bench, node, pod, rule):
    bench.nodes(node('n'))
    db = {'labels': {'app': 'db'}, 'nodeName': 'n'}
    bench.pods(pod('big', cpu='2', **db), pod('server', containers=PORT, **db))
    bench.failure(pod('p', **SPECS[rule]))
    other = pod('other', cpu='1', nodeName='n')
    bench.pods(other, pod('big', cpu='2', status={'phase': 'Running'}, **db))
    bench.core.pod_changed(other, None)
    bench.core.claim_changed(None, {'metadata': {'namespace': 'default', 'name': 'other'}})
    bench.core.namespace_changed(None, {'metadata': {'name': 'other', 'labels': {'a': 'b'}}})
    bench.nodes(node('n'))
    assert bench.core.queue.place_of('uid-p') is Place.UNSCHEDULABLE


@pytest.mark.parametrize(
    'flaw', [{'cpu': '1'}, {'labels': {}}, {'unschedulable': True}, {'taints': [{'key': 'k', 'effect': 'NoSchedule'}]}]
)
def test_a_new_node_wakes_a_pod_only_if_the_pod_may_fit_it(bench, node, pod, flaw):
    good = {'labels': {'disk': 'ssd'}}
    bench.nodes(node('a', **good | flaw))
    bench.failure(pod('p', cpu='2', nodeSelector=good['labels']))
    bench.now += 2
    bench.nodes(node('b', **good | flaw))
    assert bench.core.next() is None
    bench.nodes(node('c', **good))
    assert bench.run() == {'p': 'c'}
