"""The container's limits that the kernel enforces."""

from __future__ import annotations

from dataclasses import replace

from knode.pods.host import Host
from knode.pods.resources import IMAGE_RLIMITS, limits_of, oom_score, qos_class, rlimits
from knode.pods.sizes import size_facts
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.runtime.driver import ContainerSpec


class ResourceLimits:
    """The step that sets a container's resource limits."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._qos = ''
        """The pod's QoS class. It never changes, and computing it reads every container."""

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        pod = state.pod
        c = container.spec
        self._qos = self._qos or qos_class(pod['spec'])
        spec = replace(
            spec,
            rlimits=IMAGE_RLIMITS if spec.root else rlimits(c),
            limits=limits_of(pod, c, self._host.pod_pids),
            resizable=self._qos != 'BestEffort',  # no resize changes a pod's class
            oom_score_adj=oom_score(pod, c, self._host.allocatable, self._qos),
            facts=replace(spec.facts, **size_facts(pod['spec'], c)),
        )
        return spec, ()
