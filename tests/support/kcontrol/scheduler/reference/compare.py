"""Run the scheduler on a random, changing cluster and check each decision against the reference.

`python -m tests.support.kcontrol.scheduler.reference.compare COUNT [FIRST_SEED]` checks more clusters.

The tests have a slow scheduler that shares no code with the real one. On random clusters that keep changing, both
must agree on feasible nodes, each plugin's scores, the best nodes and the victims. No parked pod may fit anywhere.
Claims that wait for their first consumer, inline disks, devices, declared features and sampling have separate tests.
The suite checks 200 clusters.
"""

import random
import sys
from collections import Counter
from functools import partial

from kcontrol.scheduler.config.file import parse_policy
from kcontrol.scheduler.core import Bind, Core
from kcontrol.scheduler.nodeset import members
from kcontrol.scheduler.queue import UNSCHEDULABLE_MAX_S
from tests.support.kcontrol.scheduler.reference import choice, model
from tests.support.kcontrol.scheduler.reference.generate import POD_LABELS, Generator
from tests.support.kcontrol.scheduler.reference.model import name

STEPS = 20
PARKED_MAX = 3
"""Older parked pods are deleted. Most of them can never run, and checking them is slow."""


def changed(obj, part, **fields):
    return {**obj, part: {**obj[part], **fields}}


class CheckedCore(Core):
    """Shows each attempt to `inspect` before the decision changes the cache."""

    def attempt(self, pod):
        attempt = super().attempt(pod)
        self.inspect(attempt)
        return attempt


class Comparison:
    def __init__(self, seed, seen):
        self.g = g = Generator(seed)
        self.seen = seen
        self.now = 0.0
        self.made = 0
        self.args = g.arguments()
        self.disabled = tuple(g.partly(model.FILTERS, 0.05))
        self.weights = g.partly({plugin: g.randrange(6) for plugin in choice.SCORERS}, 0.3)
        self.core = core = CheckedCore(parse_policy(self.configuration()), random.Random(seed), lambda: self.now)
        core.inspect = self.check_attempt
        self.handlers = {
            'Pod': core.pod_changed,
            'Node': core.node_changed,
            'Namespace': core.namespace_changed,
            'Service': partial(core.workload_changed, 'Service'),
            'ReplicaSet': partial(core.workload_changed, 'ReplicaSet'),
            'PodDisruptionBudget': core.budget_changed,
            'PersistentVolumeClaim': core.claim_changed,
            'PersistentVolume': partial(core.storage_changed, 'volumes'),
            'CSINode': partial(core.storage_changed, 'csi_nodes'),
        }
        self.objects = {kind: {} for kind in self.handlers}
        self.pods, self.other_kinds = self.objects['Pod'], [*self.handlers][2:]
        self.binding = {}
        self.nominated = {}
        self.failed = set()
        self.best = set()

    def configuration(self):
        score = {
            'enabled': [{'name': plugin, 'weight': weight} for plugin, weight in self.weights.items() if weight],
            'disabled': [{'name': plugin} for plugin, weight in self.weights.items() if not weight],
        }
        custom = {
            'schedulerName': 'custom',
            'plugins': {'score': score, 'filter': {'disabled': [{'name': plugin} for plugin in self.disabled]}},
            'pluginConfig': [{'name': plugin, 'args': args} for plugin, args in self.args.items()],
        }
        head = {'apiVersion': 'kubescheduler.config.k8s.io/v1', 'kind': 'KubeSchedulerConfiguration'}
        return head | {'podMaxBackoffSeconds': 1, 'profiles': [{}, custom]}

    def run(self):
        for i in range(self.g.size):
            self.put(self.g.node(f'n{i}'))
            self.put(changed(self.new_pod(), 'spec', nodeName=self.g.node_name()))
        for kind in self.other_kinds * 3:
            self.put(self.g.other(kind))
        changes = (lambda: self.put(self.new_pod()), self.change_pod, self.change_node, self.change_other, self.answer)
        for change in self.g.choices(changes, (5, 3, 3, 2, 1), k=STEPS):
            change()
            if self.g.random() < 0.8:
                self.settle()
                self.check_parked()

    def put(self, obj):
        known = self.objects[obj['kind']]
        old = known.get(name(obj))
        known[name(obj)] = obj
        self.handlers[obj['kind']](old, obj)

    def delete(self, obj):
        self.binding.pop(name(obj), None)
        self.nominated.pop(name(obj), None)
        self.handlers[obj['kind']](self.objects[obj['kind']].pop(name(obj)), None)

    def new_pod(self):
        """A new pod, often another replica of the previous one."""
        self.made += 1
        if self.made == 1 or self.g.random() < 0.6:
            self.template = self.g.pod('')
        return changed(self.template, 'metadata', name=f'p{self.made}', uid=f'p{self.made}')

    def change_pod(self):
        g = self.g
        pod = g.choice([*self.pods.values()] or [None])
        if pod and g.random() < 0.4:
            self.delete(pod)
        elif pod:
            versions = [
                changed(pod, 'metadata', labels=g.labels(POD_LABELS)),
                changed(
                    pod,
                    'spec',
                    containers=[
                        pod['spec']['containers'][0] | {'resources': g.container()['resources']},
                        *pod['spec']['containers'][1:],
                    ],
                ),
            ]
            if 'nodeName' in pod['spec']:
                versions.append(changed(pod, 'metadata', deletionTimestamp='2026-01-01T00:00:00Z'))
                versions.append(changed(pod, 'status', startTime=f'{g.randint(2020, 2022)}-01-01T00:00:00Z'))
            else:
                versions.append(changed(pod, 'spec', tolerations=[*pod['spec']['tolerations'], g.toleration()]))
            self.put(g.choice(versions))

    def change_node(self):
        new = self.g.node(self.g.node_name())
        part = self.g.choice(('metadata', 'spec', 'status', None))
        old = self.objects['Node'].get(name(new))
        if old and not part:
            self.delete(old)
        else:
            self.put(old | {part: new[part]} if old else new)

    def change_other(self):
        obj = self.g.other(self.g.choice(self.other_kinds))
        (self.delete if name(obj) in self.objects[obj['kind']] and self.g.random() < 0.3 else self.put)(obj)

    def answer(self):
        """Answer the oldest open binding: it succeeds, fails, or loses to another client's."""
        if self.binding:
            pod = self.binding.pop(next(iter(self.binding)))
            node = self.g.choices((pod.node, self.g.node_name(), None), (8, 1, 1))[0]
            (self.core.bound if node == pod.node else self.core.unbound)(pod)
            if node:
                self.put(changed(self.pods[pod.name], 'spec', nodeName=node))

    def settle(self):
        """Decide until only parked pods are left."""
        self.now += 1
        assert self.now < UNSCHEDULABLE_MAX_S, 'pods wake each other for ever'
        decided = False
        while decision := self.core.next():
            decided = True
            (self.bind if isinstance(decision, Bind) else self.fail)(decision)
        if decided:
            self.settle()

    def state(self, pod):
        placed = [p for p in self.pods.values() if 'nodeName' in p['spec']]
        placed += [changed(p.obj, 'spec', nodeName=p.node) for p in self.binding.values()]
        nominated = [changed(self.pods[p], 'spec', nodeName=node) for p, node in self.nominated.items()]
        custom = (self.args, self.disabled) if pod['spec']['schedulerName'] == 'custom' else ()
        return model.State([*self.objects['Node'].values()], placed, nominated, self.objects, *custom)

    def check_attempt(self, attempt):
        def names(nodes):
            return {node.name for node in members(nodes, attempt.table.by_slot)}

        pod = self.pods[attempt.pod.name]
        s = self.state(pod)
        verdicts = {name(node): model.rejecting(s, pod, node) for node in s.nodes}
        reported = {node: refusal.plugin for refusal in attempt.refusals() for node in names(refusal.nodes)}
        assert reported.keys() == {node for node, plugin in verdicts.items() if plugin}, (reported, verdicts)
        if not attempt.obstacle and not any(any(one.foremost.values()) for one in attempt.filters.values()):
            assert reported.items() <= verdicts.items(), (reported, verdicts)
        self.seen.update(f'rejected by {plugin}' for plugin in set(reported.values()))
        nodes = [node for node in s.nodes if not verdicts[name(node)]]
        nodes = [node for node in nodes if name(node) == self.nominated.get(name(pod))] or nodes
        feasible, _ = attempt.feasible(self.g.randrange(self.g.size))
        assert names(feasible) == set(map(name, nodes))
        totals = self.check_scores(attempt, feasible, s, nodes) if len(nodes) > 1 else [0] * len(nodes)
        self.best = {name(node) for node, total in zip(nodes, totals, strict=True) if total == max(totals)}
        assert names(attempt.best(feasible)) == self.best

    def check_scores(self, attempt, feasible, s, nodes):
        """Compare the scheduler's scores with the reference's, and return the reference's totals."""
        pod = self.pods[attempt.pod.name]
        plugins = {plugin.name: plugin for plugin in attempt.profile.scorers}
        totals = [0] * len(nodes)
        loads = attempt.table.loads(feasible)
        for title, (score, default) in choice.SCORERS.items():
            weight = self.weights.get(title, default) if attempt.pod.scheduler == 'custom' else default
            if not weight:
                continue
            expected = [*score(s, pod, nodes)]
            plugin = plugins[title]
            if plugin.score:
                groups = (plugin.score(attempt.pod, attempt.cache, feasible) or {}).items()
            else:
                groups = [(x, loads[i].nodes) for i, x in enumerate(plugin.score_loads(attempt.pod, loads) or ())]
            found = [sum(x for x, group in groups if group & attempt.table.named(name(node))) for node in nodes]
            assert found == expected if groups else len(set(expected)) == 1, (title, found, expected)
            self.seen[f'ranked by {title}'] += len(set(expected)) > 1
            totals = [total + weight * x for total, x in zip(totals, expected, strict=True)]
        return totals

    def bind(self, decision):
        pod = decision.pod
        assert pod.node in self.best
        self.seen['bound after waiting' if pod.name in self.failed else 'bound'] += 1
        self.nominated.pop(pod.name, None)
        self.binding[pod.name] = pod
        if self.g.random() < 0.8:
            self.answer()

    def fail(self, failure):
        assert not self.best
        pod = self.pods[failure.pod.name]
        s = self.state(pod)
        before = self.nominated.pop(name(pod), None)
        self.failed.add(name(pod))
        if failure.victims:
            assert choice.preemptions(s, pod).get(failure.nominated) == {victim.name for victim in failure.victims}
            lesser = {
                name(p)
                for p in s.nominated
                if p['spec']['nodeName'] == failure.nominated and model.priority(p) < model.priority(pod)
            }
            assert lesser == {p.name for p in failure.outranked}
            self.nominated = {p: node for p, node in self.nominated.items() if p not in lesser}
        elif failure.nominated:
            assert failure.nominated == before
            leaving = [p for p in s.on(self.objects['Node'][before]) if 'deletionTimestamp' in p['metadata']]
            assert any(model.priority(p) < model.priority(pod) for p in leaving)
        else:
            assert not choice.preemptions(s, pod)
        self.seen['preempted' if failure.victims else 'unschedulable'] += 1
        if failure.nominated:
            self.nominated[name(pod)] = failure.nominated
        if self.g.random() < 0.7:
            self.put(changed(pod, 'status', nominatedNodeName=failure.nominated))
        for victim in (self.pods[one.name] for one in failure.victims):
            if 'nodeName' in victim['spec'] and self.g.random() < 0.6:
                self.put(changed(victim, 'metadata', deletionTimestamp='2026-01-01T00:00:00Z'))
            else:
                self.delete(victim)

    def check_parked(self):
        """No parked pod fits anywhere. Unless it already waits for victims, it cannot preempt either."""
        parked = [pod for pod in self.pods.values() if 'nodeName' not in pod['spec'] and name(pod) not in self.binding]
        for pod in parked:
            s = self.state(pod)
            assert not model.feasible(s, pod), f'{name(pod)} fits but is parked'
            assert name(pod) in self.nominated or not choice.preemptions(s, pod), f'{name(pod)} could preempt'
            self.seen['parked'] += 1
        for pod in parked[:-PARKED_MAX]:
            self.delete(pod)


def compare(count, first=0):
    """How often each situation occurred. Raises AssertionError at the first disagreement."""
    seen = Counter()
    for seed in range(first, first + count):
        try:
            Comparison(seed, seen).run()
        except Exception as e:
            e.add_note(f'seed {seed}')
            raise
    return seen


if __name__ == '__main__':
    sys.stdout.writelines(f'{n:9,} {what}\n' for what, n in sorted(compare(*map(int, sys.argv[1:])).items()))
