"""The Node of a simulated node, from its number, the settings and its annotation. Pure."""

from datetime import datetime

from kcore.contracts import localvolumes
from kcore.contracts.private import NODE_PREFIX
from kcore.contracts.simulation import SCRIPT_PREFIX, SIMULATED, SIMULATOR_LABEL, node_number, simulated_address
from kcore.features.declared import WEBSOCKET_FEATURE
from kcore.features.gates import Gates
from kcore.ip import IPV4, IPV6, family_of
from kcore.meta.addresses import pod_cidrs
from kcore.meta.objects import Obj, annotations_of, labels_of, name_of, spec_of, status_of
from knode.fleet.config import FleetConfig
from knode.node.status import (
    PRESSURE_CONDITIONS,
    Machine,
    extended_resources,
    node_conditions,
    node_labels,
    node_status,
    simulated_machine,
)

STATE = f'{SCRIPT_PREFIX}state'
UNREACHABLE = 'Unreachable'
STATES = ('Ready', 'NotReady', UNREACHABLE, *PRESSURE_CONDITIONS)
TAINT = {'key': SIMULATED, 'value': 'true', 'effect': 'NoSchedule'}


def state_of(node: Obj) -> str:
    return annotations_of(node).get(STATE) or 'Ready'


def new_node(name: str, config: FleetConfig, gates: Gates, now: datetime) -> Obj:
    """Build a complete Node, so that one write registers it and no controller has anything to add."""
    families = (IPV6 if family == IPV6.name else IPV4 for family in config.ip_families)
    cidrs = [f'{simulated_address(node_number(name), 0, family)}/{NODE_PREFIX[family]}' for family in families]
    spec = {'podCIDR': cidrs[0], 'podCIDRs': cidrs, 'taints': [TAINT] if config.taint else []}
    node: Obj = {'metadata': {'name': name, 'labels': _labels(name, config)}, 'spec': spec}
    return node | {'status': _status(node, config, gates, now)}


def host_ips(node: Obj) -> tuple[str, ...]:
    return tuple(simulated_address(node_number(name_of(node)), 1, family_of(cidr)) for cidr in pod_cidrs(node))


def settings_patch(node: Obj, config: FleetConfig) -> Obj | None:
    """The patch that gives a Node of an earlier start the current labels and taint; None if it has them."""
    wanted = _labels(name_of(node), config)
    taints = spec_of(node).get('taints') or []
    if wanted.items() <= labels_of(node).items() and (TAINT in taints) == config.taint:
        return None
    others = [taint for taint in taints if taint['key'] != SIMULATED]
    return {
        'metadata': {'labels': wanted, 'resourceVersion': node['metadata']['resourceVersion']},
        'spec': {'taints': [*others, TAINT] if config.taint else others},
    }


def status_patch(node: Obj, config: FleetConfig, gates: Gates, now: datetime) -> Obj | None:
    """A strategic merge patch, which keeps the resources and conditions of other writers; None if nothing differs."""
    wanted = _status(node, config, gates, now)
    wanted['addresses'].append({'$patch': 'replace'})  # a merge by type would leave one InternalIP
    return None if _facts(wanted) <= _facts(status_of(node)) else {'status': wanted}


def _facts(status: Obj) -> set[tuple[str, ...]]:
    held = ((c['type'], c['status'], c.get('message', '')) for c in status.get('conditions') or ())
    features = ('declaredFeatures', *(status.get('declaredFeatures') or ()))
    return {*held, features, *(status.get('allocatable') or {}).items(), *(status.get('nodeInfo') or {}).items()}


def _machine(name: str, config: FleetConfig) -> Machine:
    return simulated_machine(name, config.cpu, config.memory, config.pods)


def _labels(name: str, config: FleetConfig) -> dict[str, str]:
    own = {
        SIMULATED: 'true',
        SIMULATOR_LABEL: str(config.number),
        'topology.kubernetes.io/region': 'simulated',
        'topology.kubernetes.io/zone': f'zone-{(node_number(name) - 1) % config.zones + 1}',
        localvolumes.STORE_KEY: localvolumes.SIMULATED_STORE,
    }
    return node_labels(name, _machine(name, config), own)


def _status(node: Obj, config: FleetConfig, gates: Gates, now: datetime) -> Obj:
    name = name_of(node)
    state = state_of(node)
    problem = f'the annotation {STATE} is NotReady' if state == 'NotReady' else ''
    if state not in STATES:
        problem = f'the annotation {STATE} must be one of {", ".join(STATES)}, not {state[:63]!r}'
    status = node_status(_machine(name, config), host_ips(node), 0, gates)
    features = status.get('declaredFeatures')
    if features:
        features[:] = (name for name in features if name != WEBSOCKET_FEATURE)  # it serves no streams
    elif 'declaredFeatures' in status_of(node):
        status['declaredFeatures'] = None
    return status | {
        'allocatable': status['allocatable'] | extended_resources(status_of(node).get('capacity')),
        'conditions': node_conditions({state}, problem, status_of(node).get('conditions') or [], now),
        'features': {'supplementalGroupsPolicy': True},
    }
