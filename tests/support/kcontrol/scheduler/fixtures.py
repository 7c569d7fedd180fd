"""Builders of pods and nodes, and a core with a clock that the test moves."""

import random
from collections.abc import Callable
from typing import Any

import pytest

from kcontrol.scheduler.config.file import parse_policy
from kcontrol.scheduler.core import Bind, Core, Failure
from kcontrol.scheduler.framework import Policy
from kcontrol.scheduler.plugins import DEFAULT_POLICY
from kcontrol.scheduler.podinfo import PodInfo, parse_pod
from kcore import goyaml
from kcore.features.gates import gates_of
from kcore.meta.objects import Obj


def make_node(name: str, *, cpu: str = '4', memory: str = '8Gi', pods: int = 110, **more: Any) -> Obj:
    """Build a Node. The keywords `labels`, `taints`, `unschedulable` and `extended` fill the matching fields."""
    labels = {'kubernetes.io/hostname': name, **(more.get('labels') or {})}
    spec = {k: more[k] for k in ('taints', 'unschedulable') if k in more}
    allocatable = {'cpu': cpu, 'memory': memory, 'pods': str(pods), **(more.get('extended') or {})}
    return {
        'apiVersion': 'v1',
        'kind': 'Node',
        'metadata': {'name': name, 'labels': labels},
        'spec': spec,
        'status': {'allocatable': allocatable},
    }


def make_pod(name: str, *, cpu: str = '', memory: str = '', labels: Obj | None = None, **spec: Any) -> Obj:
    """Further keywords are fields of the spec, but for `uid`, `namespace`, `owner` and `status`."""
    meta = {'name': name, 'namespace': spec.pop('namespace', 'default'), 'uid': spec.pop('uid', f'uid-{name}')}
    meta |= {'labels': labels} if labels else {}
    owner = spec.pop('owner', None)
    meta |= {'ownerReferences': [{'kind': owner[0], 'name': owner[1], 'controller': True}]} if owner else {}
    status = spec.pop('status', {})
    requests = {k: v for k, v in (('cpu', cpu), ('memory', memory)) if v}
    containers = spec.pop('containers', None) or [{'name': 'c', 'resources': {'requests': requests}}]
    return {
        'apiVersion': 'v1',
        'kind': 'Pod',
        'metadata': meta,
        'spec': {'containers': containers, **spec},
        'status': status,
    }


class Bench:
    """A scheduler core with its clock and a record of its decisions."""

    def __init__(self, seed: int = 1, release: str = '', gates: tuple[str, ...] = ()) -> None:
        self.now = 1_000.0
        self._profiles = dict(DEFAULT_POLICY.profiles)
        self.core = Core(Policy(self._profiles), random.Random(seed), lambda: self.now, gates=gates_of(release, gates))

    def configure(self, text: str) -> None:
        """Use the profiles of a configuration, which is given without its head."""
        head = {'apiVersion': 'kubescheduler.config.k8s.io/v1', 'kind': 'KubeSchedulerConfiguration'}
        self._profiles |= parse_policy(head | goyaml.load(text)).profiles

    def nodes(self, *objs: Obj) -> None:
        for obj in objs:
            self.core.node_changed(None, obj)

    def pods(self, *objs: Obj) -> None:
        for obj in objs:
            self.core.pod_changed(None, obj)

    def run(self) -> dict[str, str]:
        """Pod → node for all that could be placed now, each confirmed at once."""
        placed: dict[str, str] = {}
        while (decision := self.core.next()) is not None:
            if isinstance(decision, Bind):
                placed[decision.pod.name] = decision.pod.node
                self.confirm(decision.pod)
        return placed

    def confirm(self, pod: PodInfo) -> None:
        """Let the API accept the pod's binding and the informer show it."""
        self.core.bound(pod)
        self.core.pod_changed(pod.obj, {**pod.obj, 'spec': {**pod.obj['spec'], 'nodeName': pod.node}})

    def failure(self, obj: Obj) -> Failure:
        """Try `obj` and expect that nothing fits."""
        self.pods(obj)
        decision = self.core.next()
        assert isinstance(decision, Failure), decision
        return decision


@pytest.fixture
def bench(request: pytest.FixtureRequest) -> Bench:
    return Bench(release=getattr(request, 'param', ''))


in_the_words_of_1_33 = pytest.mark.parametrize('bench', ['1.33'], indirect=True)
"""Marks a test of a message that later releases word differently. test_releases.py has those."""


@pytest.fixture
def node() -> Callable[..., Obj]:
    return make_node


@pytest.fixture
def pod() -> Callable[..., Obj]:
    return make_pod


@pytest.fixture(scope='session')
def builders() -> tuple[Callable[..., Obj], Callable[..., Obj]]:
    """The builders of nodes and pods as a pair, for tests that Hypothesis repeats."""
    return make_node, make_pod


@pytest.fixture
def verdict() -> Callable[[Obj, Obj, list[Obj]], tuple[str, ...]]:
    """Reasons for which a pod does not fit one node that carries the given pods; empty when it fits."""

    def measure(wanted: Obj, on: Obj, present: list[Obj]) -> tuple[str, ...]:
        bench = Bench(release='1.33')  # later releases do not name the taint
        bench.nodes(on)
        for other in present:
            bench.core.cache.add(parse_pod(other).at(on['metadata']['name']))
        refusals = bench.core.attempt(parse_pod(wanted)).refusals()
        return refusals[0].rejection.reasons if refusals else ()

    return measure
