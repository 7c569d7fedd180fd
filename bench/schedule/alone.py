"""The scheduler without I/O: the pod's event, queue, filters, scores, preemption, and the event of its binding.

Bindings and evictions succeed at once, and back-offs are skipped. The placements are checked afterwards.
"""

import gc
import random
import time
from collections import Counter, defaultdict
from itertools import count

from bench.common import now
from bench.schedule.workloads import REPLICA_SETS, Workload, node, replica_set
from kcontrol.scheduler.core import Core, Failure
from kcontrol.scheduler.nodeinfo import ZONE
from kcontrol.scheduler.plugins import DEFAULT_POLICY
from kcontrol.scheduler.terms import REQUIRED
from kcore.meta.objects import Obj, get_path, labels_of, name_of, uid_of
from kcore.process import GC_THRESHOLDS

BATCH = 20
"""Pods that arrive together."""


class World:
    def __init__(self, workload: Workload, nodes: int) -> None:
        self._workload = workload
        self._clock = 0.0
        self.numbers = count()
        self.core = Core(DEFAULT_POLICY, random.Random(1), lambda: self._clock)
        self.nodes = [*map(workload.nodes, range(nodes))]
        self.placed: dict[str, Obj] = {}
        self.bound: set[str] = set()
        self._passing: list[Obj | None] = []
        for one in self.nodes:
            self.core.node_changed(None, one)
        for i in range(REPLICA_SETS):
            self.core.workload_changed('ReplicaSet', None, replica_set(i))
        share, make = workload.initial
        for i in range(int(share * nodes)):
            self._place(make(next(self.numbers)), name_of(self.nodes[i % nodes]))
        self.core.cache.table.refresh()

    def schedule(self, pods: list[Obj]) -> None:
        core = self.core
        evicted = False
        for pod in pods:
            core.pod_changed(None, pod)
        while (decision := core.next()) is not None:
            if isinstance(decision, Failure):
                core.new_verdicts(decision.pod)
                for victim in decision.victims:
                    assert victim.priority < decision.pod.priority
                    core.pod_changed(self.placed.pop(victim.uid), None)
                    evicted = True
            else:
                core.bound(decision.pod)
                self.bound.add(decision.pod.uid)
                self._place(decision.pod.obj, decision.pod.node)
        if evicted:
            self._clock += DEFAULT_POLICY.backoff_s[1]
            self.schedule([])

    def disturb(self) -> None:
        core = self.core
        intruder = self._workload.intruder
        if intruder and self._workload.churn:
            i = next(self.numbers)
            service = {'metadata': {'namespace': 'default', 'name': f's-{i}'}, 'spec': {'selector': {'app': 'other'}}}
            old = self._passing or [None] * 3
            self._passing = [] if self._passing else [node(-i, cpu=0), service, intruder(i)]
            new = self._passing or [None] * 3
            core.node_changed(old[0], new[0])
            core.workload_changed('Service', old[1], new[1])
            core.pod_changed(old[2], new[2])
        elif intruder:
            core.pod_changed(None, intruder(next(self.numbers)))

    def _place(self, pod: Obj, where: str) -> None:
        placed = self.placed[uid_of(pod)] = {**pod, 'spec': {**pod['spec'], 'nodeName': where}}
        self.core.pod_changed(pod, placed)


def measure(workload: Workload, nodes: int, seconds: float) -> dict[str, float]:
    """Schedule pods until the workload's pods or the seconds run out, and return the figures."""
    world = World(workload, nodes)
    (share, make) = workload.measured
    pods = [make(next(world.numbers)) for _ in range(int(share * nodes))]
    gc.set_threshold(*GC_THRESHOLDS)  # as in the manager's process
    gc.collect()
    began = now()
    cpu = time.process_time()
    done = 0
    due = began
    while not done or (done < len(pods) and now() < began + seconds):
        if now() >= due:
            world.disturb()
            due += workload.interval_s
        batch = pods[done : done + BATCH]
        world.schedule(batch)
        done += len(batch)
    figures = {'pods_per_s': done / (now() - began), 'cpu_us': (time.process_time() - cpu) / done * 1e6}
    assert world.bound >= set(map(uid_of, pods[:done])), 'a pod was not bound'
    check_placements(world.nodes, [*world.placed.values()])
    return figures


def check_placements(nodes: list[Obj], pods: list[Obj]) -> None:
    """Check that no node is overfull, and that each app keeps its rule."""
    by_name = {name_of(one): one for one in nodes}
    used: Counter[tuple[str, str]] = Counter()
    apps: dict[str, list[Obj]] = defaultdict(list)
    for pod in pods:
        spec = pod['spec']
        apps[labels_of(pod).get('app', '')].append(spec)
        for resource, amount in {'pods': '1', **spec['containers'][0]['resources']['requests']}.items():
            used[spec['nodeName'], resource] += int(amount.rstrip('mMi'))
    for (name, resource), total in used.items():
        assert total <= int(by_name[name]['status']['capacity'][resource].rstrip('mMi')), f'{name} is overfull'
    all_zones = {labels_of(one)[ZONE] for one in nodes}
    for app, specs in apps.items():
        hosts = [spec['nodeName'] for spec in specs]
        zones = Counter(labels_of(by_name[host])[ZONE] for host in hosts)
        kept = {
            'affinity.nodeAffinity': zones.keys() <= {'zone-0', 'zone-1'},
            'affinity.podAffinity': len(zones) == 1,
            f'affinity.podAntiAffinity.{REQUIRED}': len(set(hosts)) == len(hosts),
            'topologySpreadConstraints': max(zones.values()) - min(zones[zone] for zone in all_zones) <= 5,
        }
        for rule, holds in kept.items():
            assert holds or not get_path(specs[0], rule), f'{app} breaks its {rule}'
