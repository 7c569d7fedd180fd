"""The Node object that describes this machine: pure functions from facts to fields."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from kcore import __version__
from kcore.features import ungated
from kcore.features.declared import declared_features
from kcore.features.gates import Gates
from kcore.meta import quantity
from kcore.meta.times import format_time

RUNTIME_VERSION = f'process://{__version__}'
SIMULATED_DISK_BYTES = 100 << 30
PRESSURE_CONDITIONS: Mapping[str, tuple[tuple[str, str], tuple[str, str]]] = {
    'MemoryPressure': (
        ('KubeletHasInsufficientMemory', 'kubelet has insufficient memory available'),
        ('KubeletHasSufficientMemory', 'kubelet has sufficient memory available'),
    ),
    'DiskPressure': (
        ('KubeletHasDiskPressure', 'kubelet has disk pressure'),
        ('KubeletHasNoDiskPressure', 'kubelet has no disk pressure'),
    ),
    'PIDPressure': (
        ('KubeletHasInsufficientPID', 'kubelet has insufficient PID available'),
        ('KubeletHasSufficientPID', 'kubelet has sufficient PID available'),
    ),
}
"""For each pressure condition: its reason and message while it is true, and while it is false."""


@dataclass(frozen=True, slots=True)
class Machine:
    """The facts about the machine that the agent reads once, at its start."""

    hostname: str
    cpu: str
    memory: str
    storage: str
    """The capacity of local storage. Like `cpu` and `memory`, it is a Kubernetes quantity."""
    pods: int
    machine_id: str
    boot_id: str
    kernel: str
    os_image: str
    operating_system: str
    architecture: str
    in_user_namespace: bool = False
    """Whether the root of containers is only that of a user namespace."""


def simulated_machine(name: str, cpu: str, memory: str, pods: int, boots: int = 0) -> Machine:
    return Machine(
        hostname=name,
        cpu=cpu,
        memory=memory,
        storage=f'{SIMULATED_DISK_BYTES >> 30}Gi',
        pods=pods,
        machine_id=name,
        boot_id=f'{name}-{boots}',
        kernel='simulated',
        os_image='Simulated',
        operating_system='linux',
        architecture='amd64',
    )


def node_labels(name: str, machine: Machine, extra: Mapping[str, str]) -> dict[str, str]:
    return {
        'kubernetes.io/hostname': name,
        'kubernetes.io/os': machine.operating_system,
        'kubernetes.io/arch': machine.architecture,
        'beta.kubernetes.io/os': machine.operating_system,
        'beta.kubernetes.io/arch': machine.architecture,
        **extra,
    }


def resources(machine: Machine) -> dict[str, str]:
    """Capacity and allocatable: nothing is reserved for the system."""
    return {
        'cpu': machine.cpu,
        'memory': machine.memory,
        'ephemeral-storage': machine.storage,
        'pods': str(machine.pods),
    }


def is_extended(name: str) -> bool:
    """Whether this is an extended resource, which others advertise for the node."""
    return '/' in name and 'kubernetes.io/' not in name and not name.startswith('requests.')


def extended_resources(listed: Mapping[str, str] | None) -> dict[str, str]:
    return {name: amount for name, amount in (listed or {}).items() if is_extended(name)}


def node_status(
    machine: Machine, internal: Sequence[str], port: int, gates: Gates, external: str = ''
) -> dict[str, Any]:
    """The status fields that describe the machine and the node's addresses."""
    addresses = [*(('InternalIP', ip) for ip in internal), ('ExternalIP', external), ('Hostname', machine.hostname)]
    capacity = resources(machine)
    # The size of a disk is measured in Ki. Other units come from the settings, and stay.
    if machine.storage.endswith('Ki') and gates.is_enabled(ungated.DECIMAL_EPHEMERAL_STORAGE):
        capacity['ephemeral-storage'] = quantity.format(quantity.value(machine.storage))
    status: dict[str, Any] = {
        'capacity': capacity,
        'allocatable': dict(capacity),
        'addresses': [{'type': kind, 'address': value} for kind, value in addresses if value],
        'daemonEndpoints': {'kubeletEndpoint': {'Port': port}},
        'nodeInfo': {
            'architecture': machine.architecture,
            'bootID': machine.boot_id,
            'containerRuntimeVersion': RUNTIME_VERSION,
            'kernelVersion': machine.kernel,
            'kubeProxyVersion': '',
            'kubeletVersion': f'v{gates.version}-kubeling.{__version__}',
            'machineID': machine.machine_id,
            'operatingSystem': machine.operating_system,
            'osImage': machine.os_image,
            'systemUUID': machine.machine_id,
        },
    }
    if gates.is_enabled('KubeletInUserNamespace'):
        status['nodeInfo']['runningInUserNamespace'] = machine.in_user_namespace
    features = declared_features(gates)
    if features:
        status['declaredFeatures'] = features
    return status


def node_conditions(
    pressure: Collection[str], ready: str, before: list[dict[str, Any]], now: datetime
) -> list[dict[str, Any]]:
    """The node's conditions. pressure: those that hold. ready: why the node is not Ready; empty if it is.

    Transition times are kept while a status stays the same.
    """
    stamp = format_time(now)
    wanted = [
        (kind, kind in pressure, *PRESSURE_CONDITIONS[kind][0 if kind in pressure else 1])
        for kind in PRESSURE_CONDITIONS
    ]
    healthy = ('KubeletNotReady', ready) if ready else ('KubeletReady', 'kubelet is posting ready status')
    wanted.append(('Ready', not ready, *healthy))
    old = {c['type']: c for c in before}
    result = []
    for kind, holds, reason, message in wanted:
        value = 'True' if holds else 'False'
        same = kind in old and old[kind].get('status') == value
        result.append(
            {
                'type': kind,
                'status': value,
                'reason': reason,
                'message': message,
                'lastHeartbeatTime': stamp,
                'lastTransitionTime': old[kind]['lastTransitionTime'] if same else stamp,
            }
        )
    return result


def transitions(before: Iterable[Mapping[str, Any]], now: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    """The event reasons for the conditions that have changed. A new node that is not yet Ready is no change."""
    old = {c['type']: c['status'] for c in before}
    for c in now:
        kind = c['type']
        holds = c['status'] == 'True'
        if old.get(kind) == c['status'] or (kind == 'Ready' and kind not in old and not holds):
            continue
        if kind == 'Ready':
            yield 'NodeReady' if holds else 'NodeNotReady'
        elif kind in PRESSURE_CONDITIONS:
            yield PRESSURE_CONDITIONS[kind][0 if holds else 1][0].replace('Kubelet', 'Node', 1)
