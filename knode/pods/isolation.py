"""Which namespaces a pod has for itself, and the sysctls that it may set in them.

Source: pkg/kubelet/sysctl/{safe_sysctls,allowlist}.go.
"""

from typing import Literal

from kcore.contracts.programs import POD_NETWORK_ANNOTATION, MachinePrograms, is_machine_program
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, get_path
from knode.node.errors import ShimError
from knode.pods.model import PodFailure, containers_of
from knode.pods.static.manifest import is_static

Network = Literal['auto', 'own', 'host', 'private']
SAFE_SYSCTLS = frozenset({
    'kernel.shm_rmid_forced', 'net.ipv4.ip_local_port_range', 'net.ipv4.ip_local_reserved_ports',
    'net.ipv4.ip_unprivileged_port_start', 'net.ipv4.ping_group_range', 'net.ipv4.tcp_fin_timeout',
    'net.ipv4.tcp_keepalive_intvl', 'net.ipv4.tcp_keepalive_probes', 'net.ipv4.tcp_keepalive_time',
    'net.ipv4.tcp_rmem', 'net.ipv4.tcp_syncookies', 'net.ipv4.tcp_wmem',
})  # fmt: skip
LATER_SYSCTLS = frozenset({'net.ipv4.tcp_notsent_lowat', 'net.ipv4.tcp_slow_start_after_idle'})


def _has_host_program(pod: Obj, programs: MachinePrograms) -> bool:
    """Whether the pod runs a program of the machine. Such programs talk to others by localhost and System V IPC.

    On a node that refuses them, the name of such an image, even the example's, gives a pod nothing of the machine.
    """
    if programs == 'refuse' and not is_static(pod):
        return False
    images = (c['image'] for c, kind in containers_of(pod['spec']) if kind != 'ephemeral')
    return any(is_machine_program(image) for image in images)


def wants_own_network(pod: Obj, default: Network, programs: MachinePrograms) -> bool:
    """Whether the pod is to leave the machine's network. Raises ShimError for a wrong annotation.

    On a private node every pod does, and `hostNetwork` means the node's namespace.
    """
    wanted = (pod['metadata'].get('annotations') or {}).get(
        POD_NETWORK_ANNOTATION, 'own' if default == 'private' else default
    )
    if wanted not in {'auto', 'own', 'host'}:
        raise ShimError(f'annotation {POD_NETWORK_ANNOTATION} must be "own", "host" or "auto", not "{wanted}"')
    if default == 'private':
        if wanted == 'host':
            raise ShimError(
                f"with --pod-network private no pod gets the machine's network: remove {POD_NETWORK_ANNOTATION}=host"
            )
        return True
    is_wanted = not _has_host_program(pod, programs) if wanted == 'auto' else wanted == 'own'
    return is_wanted and not pod['spec'].get('hostNetwork')


def wants_own_ipc(pod: Obj, programs: MachinePrograms) -> bool:
    return not pod['spec'].get('hostIPC') and not _has_host_program(pod, programs)


def wants_nodes_ipc(pod: Obj, programs: MachinePrograms) -> bool:
    """Whether the pod gets the IPC objects and the /dev/shm of its node, if that is private."""
    return bool(pod['spec'].get('hostIPC')) and not _has_host_program(pod, programs)


def wants_machines_pids(pod: Obj, default: Network, programs: MachinePrograms) -> bool:
    """Whether `hostPID` gives the pod the machine's processes.

    On a private node that takes a privileged container or a host program. Other pods get only their own: a namespace
    with all the node's pods would have their shims too, which have the machine's files.
    """
    if not pod['spec'].get('hostPID'):
        return False
    lasting = (c for c, kind in containers_of(pod['spec']) if kind != 'ephemeral')
    is_privileged = any(get_path(c, 'securityContext.privileged') for c in lasting)
    return default != 'private' or is_privileged or _has_host_program(pod, programs)


def sysctls(pod: Obj) -> dict[str, str]:
    listed = (pod['spec'].get('securityContext') or {}).get('sysctls') or ()
    return {s['name'].replace('/', '.'): s.get('value', '') for s in listed}


def forbidden_sysctl(pod: Obj, gates: Gates) -> PodFailure | None:
    later = gates.is_enabled(ungated.MORE_SAFE_TCP_SYSCTLS)
    for name in sysctls(pod):
        is_safe = name in SAFE_SYSCTLS or (later and name in LATER_SYSCTLS)
        field, word = ('hostNetwork', 'net') if name.startswith('net.') else ('hostIPC', 'ipc')
        if not is_safe or pod['spec'].get(field):
            why = f'not allowed with host {word} enabled' if is_safe else 'not allowlisted'
            return PodFailure('SysctlForbidden', f'Pod was rejected: forbidden sysctl: "{name}" {why}')
    return None
