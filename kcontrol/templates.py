"""Keeps the controllers of a federation's hub away from workloads that run in its members."""

import asyncio
from collections.abc import Callable

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

FEDERATION_CONTROLLER = 'federation'
"""The name of the controller that knows which workloads are templates for member clusters."""
WORKLOAD_CONTROLLERS = frozenset(
    {
        'deployment',
        'replicaset',
        'replicationcontroller',
        'statefulset',
        'daemonset',
        'job',
        'cronjob',
        'horizontalpodautoscaler',
        'disruption',
    }
)


class Templates:
    def __init__(self) -> None:
        self.has: Callable[[Obj], bool] = lambda obj: False
        self.in_work: set[tuple[Resource, str]] = set()
        """Workloads that a controller of the hub is reconciling. They are not propagated before it is done."""
        self.known = asyncio.Event()
        """Cleared until FEDERATION_CONTROLLER has read the policies, or has found that this is no hub."""
        self.known.set()
