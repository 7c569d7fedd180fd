"""The container's limits that the kernel enforces."""

from dataclasses import replace

from kcore.meta.objects import Obj
from knode.pods.host import NodeServices
from knode.pods.resources import IMAGE_RLIMITS, limits_of, memory_limit, oom_score, pod_limits, qos_class, rlimits
from knode.pods.sizes import actuated, size_facts
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.runtime.driver import ContainerSpec, Limits


class ResourceLimits:
    """The step that sets a container's resource limits."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host
        self._qos = ''
        """The pod's QoS class. It never changes, and computing it reads every container."""
        self._granted: tuple[Obj, Limits] = ({}, Limits())
        """A version of the pod's spec with its totals, which are kept for the same reason."""

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        pod = state.pod
        c = container.spec
        self._qos = self._qos or qos_class(pod['spec'])
        spec = replace(
            spec,
            rlimits=IMAGE_RLIMITS if spec.root else rlimits(c),
            limits=limits_of(pod, c, self._totals(state)),
            resizable=self._qos != 'BestEffort',  # no resize changes a pod's class
            oom_score_adj=oom_score(pod, c, self._host.allocatable, self._qos),
            facts=replace(spec.facts, **size_facts(pod['spec'], c)),
        )
        return spec, ()

    def _totals(self, state: PodState) -> Limits:
        """The limits of the pod's own control group, once one more container has started."""
        if self._qos == 'BestEffort':
            return Limits(pod_pids=self._host.pod_pids)
        spec = state.pod['spec']
        if self._granted[0] is not spec:
            self._granted = spec, pod_limits(state.pod, self._host.pod_pids)
        totals = self._granted[1]
        if not totals.pod_memory_bytes:
            return totals
        # A resize may not have reached the other containers yet, and they may use more memory than it leaves them.
        running = (attempts[-1] for attempts in state.records().values() if attempts[-1].running)
        actual = memory_limit(actuated(spec, running))
        return replace(totals, pod_memory_bytes=max(actual, totals.pod_memory_bytes) if actual else 0)
