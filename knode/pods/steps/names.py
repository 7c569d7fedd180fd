"""How the container resolves names: its host name, /etc/hosts, and the cluster's name server in /etc/resolv.conf."""

import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from kcore import nsswitch
from knode.node.linux.host import replace_file
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.pods.volumes import etc, held
from knode.runtime.driver import ContainerSpec, Mount

NAME_SERVER = 'KUBELING_NAMESERVER'
NSCD = Path('/var/run/nscd')
"""Has the socket of a daemon that glibc asks before it reads any of these files."""
NO_CLUSTER_DNS = Note(
    'MissingClusterDNS', f"this node cannot write the cluster's name server into resolv.conf: see {NAME_SERVER}"
)


class Names:
    """The step that writes a container's files for name resolution."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        host = self._host
        isolates = state.driver.capabilities.has_mounts
        cluster_dns = host.pod_dns if state.own_network else host.cluster_dns
        notes = []
        if not (isolates and cluster_dns) and host.name_server and etc.asks_cluster(state.pod):
            spec = replace(spec, env={NAME_SERVER: host.name_server, **spec.env})
            notes.append(NO_CLUSTER_DNS)
        if isolates:
            taken = {m.target.rstrip('/') for m in spec.mounts}
            resolver, omissions = self._resolver(state, cluster_dns, spec)
            notes += [Note('DNSConfigForming', text) for text in omissions]
            files = [m for m in self._files(state, resolver, spec) if m.target not in taken]
            spec = replace(spec, mounts=(*spec.mounts, *files, *self._without_nscd(state, spec)))
        return spec, notes

    def _resolver(self, state: PodState, cluster_dns: str, spec: ContainerSpec) -> tuple[str | None, list[str]]:
        """The container's resolv.conf, and what that omits. None for a host program that keeps the machine's file."""
        of_machine = etc.parse(self._of_machine('resolv.conf'))
        inherited = of_machine
        if state.own_network:
            node = self._host.node_network
            inherited = etc.without_local_servers(
                of_machine, self._host.dns_relay, node.covers if node else lambda _: False
            )
        wanted = etc.resolver(state.pod, inherited, cluster_dns, self._host.cluster_domain)
        if spec.root is None and wanted == of_machine:
            return None, []
        applied = etc.within_limits(wanted)
        return applied.text, list(etc.omissions(wanted, applied))

    def _files(self, state: PodState, resolver: str | None, spec: ContainerSpec) -> Iterator[Mount]:
        """Write the container's files for name resolution.

        They are written anew for each container, as upstream does.
        """
        own_root = spec.root is not None
        domain = self._host.cluster_domain
        addresses = self._host.pod_ips(state.address)
        hosts = etc.hosts(state.pod, addresses, self._of_machine('hosts'), own_network=state.own_network, domain=domain)
        contents = {'hosts': hosts}
        if resolver is not None:
            contents['resolv.conf'] = resolver
        if own_root:
            hostname = etc.hostname(state.pod, own_network=state.own_network, domain=domain)
            contents['hostname'] = f'{hostname or socket.gethostname()}\n'
        else:
            switch = self._of_machine('nsswitch.conf')
            if (plain := nsswitch.files_and_dns(switch)) != switch:
                contents['nsswitch.conf'] = plain
        home, source = held.own_directory(self._host, state)
        for name, content in contents.items():
            file = f'.{name}'  # as no volume can be called
            replace_file(str(home / file), content.encode(), mode=0o644, sync=False)
            # The kubelet mounts /etc/hosts, always writable. containerd mounts the others like the root.
            yield Mount(str(source / file), f'/etc/{name}', read_only=spec.read_only_root and name != 'hosts')

    def _without_nscd(self, state: PodState, spec: ContainerSpec) -> Iterator[Mount]:
        """Hide the machine's nscd, unless the pod mounts something there. Its restart would replace a covered file."""
        if spec.root is not None or not self._host.env.disk.exists(NSCD):
            return
        real = NSCD.resolve()
        if not any(place.is_relative_to(m.target) for m in spec.mounts for place in (NSCD, real)):
            home, source = held.own_directory(self._host, state)
            (home / '.nscd').mkdir(mode=0o755, exist_ok=True)
            yield Mount(str(source / '.nscd'), str(real), read_only=True)

    def _of_machine(self, name: str) -> str:
        path = Path('/etc') / name
        return self._host.env.disk.read(path).decode(errors='replace') if self._host.env.disk.exists(path) else ''
