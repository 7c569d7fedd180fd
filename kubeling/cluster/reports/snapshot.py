"""`kctl cluster status -o json`: the components, the helpers, the roles and the faults of a local cluster."""

from typing import Any

from kcore import hangs
from kcore.env import Env
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.faults import FaultFiles, InjectedFault
from kubeling.cluster.directory.processes import running_process, state_of
from kubeling.cluster.reports import helpers, roles
from kubeling.cluster.settings.components import Component, all_components
from kubeling.cluster.settings.layout import Layout, host_and_port


async def snapshot(layout: Layout, env: Env) -> dict[str, Any]:
    """The state of the cluster. It makes no health checks, which would wait for each part that has a fault."""
    holders = await roles.holders(layout, env)
    return {
        'components': {component.name: _component(component, layout, env) for component in all_components(layout)},
        'supervisors': {
            name: {'state': 'frozen' if hangs.is_stopped(process) else 'running', 'pid': process.pid}
            for name, process in supervisors.of(layout, env).items()
        },
        'helpers': [_helper(helper) for helper in helpers.of(layout, env)],
        'roles': holders,
        'faults': [_fault(injected, env) for injected in FaultFiles(layout, env).in_force()],
    }


def _component(component: Component, layout: Layout, env: Env) -> dict[str, Any]:
    process = running_process(layout, component.name, env)
    listens = layout.listens(component.role)
    return {
        'state': state_of(layout, component.name, env),
        'pid': process.pid if process else None,
        'address': host_and_port(layout.address(component.role, component.number)) if listens else None,
    }


def _helper(helper: helpers.Helper) -> dict[str, Any]:
    return {
        'kind': helper.kind,
        'state': 'frozen' if helper.is_frozen else 'running',
        'pid': helper.process.pid,
        'of': helper.owner or None,
        'pod': helper.pod or None,
    }


def _fault(injected: InjectedFault, env: Env) -> dict[str, Any]:
    fault = injected.fault
    left_s = None if injected.until is None else round(max(0.0, injected.until - env.clock.monotonic()), 3)
    return {
        'fault': fault.kind,
        'victim': fault.victim,
        'peer': fault.peer or None,
        'direction': fault.direction if fault.is_of_links else None,
        'secondsLeft': left_s,
        'description': str(fault),
    }
