"""`/stats/summary`: the kubelet's own statistics document. Source: k8s.io/kubelet/pkg/apis/stats/v1alpha1/types.go.

One field is an extension: `cpu.windowSeconds`, the averaging window of `usageNanoCores`. metrics.k8s.io reports it.
"""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

import psutil

from kcore.meta.objects import Obj
from kcore.meta.times import format_time
from knode.node.allowance import Processes
from knode.pods.stats.disks import Found, PodSpace, Space
from knode.pods.stats.model import NS, ContainerUse, PodUse, Snapshot, Use
from knode.pods.stats.network import Interface, interfaces, of_pod


def summary(snapshot: Snapshot, node_name: str, capacity_bytes: int) -> Obj:
    """The summary document with the CPU and memory figures."""
    agent: Obj = {'name': 'kubelet', 'startTime': _boot(), **_use(snapshot.agent)}
    node = snapshot.node
    memory = {**_memory(node), 'availableBytes': max(0, capacity_bytes - node.memory_bytes)}
    return {
        'node': {
            'nodeName': node_name,
            'startTime': _boot(),
            'cpu': _cpu(node),
            'memory': memory,
            'systemContainers': [agent],
        },
        'pods': [_pod(p) for p in snapshot.pods],
    }


def with_disks(document: Obj, found: Found, processes: Processes, pods: Sequence[PodUse] = ()) -> Obj:
    """The summary document, extended by file systems, network and process ids."""
    disk = _space(found.node, found.at)
    node = {
        **document['node'],
        'fs': disk,
        'runtime': {'imageFs': disk, 'containerFs': disk},
        'rlimit': {'time': format_time(found.at), 'maxpid': processes.most, 'curproc': processes.now},
        **_network(interfaces(), found.at),
    }
    networks = {pod.uid: _network(of_pod(pod.network_pid), found.at) for pod in pods}
    whole = [_on_disk(pod, found) | networks.get(pod['podRef']['uid'], {}) for pod in document['pods']]
    return {**document, 'node': node, 'pods': whole}


def _network(found: Sequence[Interface], at: datetime) -> Obj:
    listed = [_interface(i) for i in found]
    return {'network': {'time': format_time(at), **listed[0], 'interfaces': listed}} if listed else {}


def _on_disk(pod: Obj, found: Found) -> Obj:
    parts = found.pods.get(pod['podRef']['uid'], PodSpace())
    containers = []
    for c in pod['containers']:
        kinds = {'rootfs': parts.rootfs.get(c['name']), 'logs': parts.logs.get(c['name'])}
        containers.append({**c, **{k: _space(part, found.at) for k, part in kinds.items() if part is not None}})
    volumes = [{**_space(part, found.at), 'name': name} for name, part in parts.volumes.items()]
    for name, (claim, part) in parts.claims.items():
        ref = {'name': claim, 'namespace': pod['podRef']['namespace']}
        volumes.append({**_space(part, found.at), 'name': name, 'pvcRef': ref})
    volumes.sort(key=lambda v: v['name'])
    own = [*parts.rootfs.values(), *parts.logs.values(), *(parts.volumes[name] for name in parts.on_disk)]
    total = found.node.part(sum(part.used for part in own), sum(part.inodes_used for part in own))
    more: Obj = {'volume': volumes} if volumes else {}
    return {**pod, 'containers': containers, **more, 'ephemeral-storage': _space(total, found.at)}


def _boot() -> str:
    return format_time(datetime.fromtimestamp(psutil.boot_time(), UTC))


def _cpu(use: Use) -> Obj:
    found: Obj = {'time': format_time(use.at), 'usageCoreNanoSeconds': use.cpu_ns}
    if use.nano_cores is not None:
        found |= {'usageNanoCores': use.nano_cores, 'windowSeconds': round(use.window_s, 3)}
    return found


def _memory(use: Use) -> Obj:
    size = use.memory_bytes
    return {'time': format_time(use.at), 'usageBytes': size, 'workingSetBytes': size, 'rssBytes': size}


def _use(use: Use) -> Mapping[str, Obj]:
    return {'cpu': _cpu(use), 'memory': _memory(use)}


def _pod(pod: PodUse) -> Obj:
    return {
        'podRef': {'name': pod.name, 'namespace': pod.namespace, 'uid': pod.uid},
        'startTime': pod.start_time,
        'containers': [_container(c) for c in pod.containers],
        **_use(pod.use),
        'process_stats': {'process_count': pod.use.processes},
    }


def _container(c: ContainerUse) -> Obj:
    return {'name': c.name, 'startTime': format_time(datetime.fromtimestamp(c.started_ns / NS, UTC)), **_use(c.use)}


def _space(part: Space, at: datetime) -> Obj:
    return {
        'time': format_time(at),
        'availableBytes': part.available,
        'capacityBytes': part.capacity,
        'usedBytes': part.used,
        'inodesFree': part.inodes_free,
        'inodes': part.inodes,
        'inodesUsed': part.inodes_used,
    }


def _interface(i: Interface) -> Obj:
    return {
        'name': i.name,
        'rxBytes': i.rx_bytes,
        'rxErrors': i.rx_errors,
        'txBytes': i.tx_bytes,
        'txErrors': i.tx_errors,
    }
