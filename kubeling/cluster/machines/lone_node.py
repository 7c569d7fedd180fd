"""A node agent without a supervisor: what `kctl agent` runs in a cluster that `kctl server` did not start."""

import asyncio
import hashlib
import os
import sys
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from kclient.blocking.errors import CommandError
from kcore import gitignore, process
from kcore.env import Env
from kcore.env.disk import read_text
from kcore.ip import IPV4, ip_address, join_address
from knode.agent import main as agent
from knode.agent.discovery import DiscoveredCluster
from knode.agent.join import Credentials
from knode.node.config import NodeConfig
from kubeling.cluster.directory import started
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines.settings import host_name, source_address
from kubeling.cluster.plan import arguments, node_flags
from kubeling.cluster.settings import network, stored, values
from kubeling.cluster.settings.layout import ADDRESSES, DNS_PORT, KUBELET_PORT, PORTS, Layout
from kubeling.cluster.settings.overrides import Overrides, machine_defaults, override

JOINED_BLOCK = IPV4.range(f'127.{ADDRESSES["joined nodes"]}.0.0/11')
"""Loopback addresses of nodes that join a cluster on this machine."""


@dataclass(frozen=True, slots=True)
class LoneNode:
    data: Path
    server: str
    """The URL of an API server."""
    given: Overrides
    listen: str
    """HOST[:PORT] of the kubelet API; empty for the address that reaches the server."""
    cluster_dns: str

    @property
    def _port_base(self) -> int:
        """The first port of the cluster, which decides its block of loopback addresses."""
        return (urlsplit(self.server).port or 443) - PORTS['api'][0]

    def run(self, found: DiscoveredCluster | None, env: Env) -> int:
        """Run the agent, and return its exit code. found: None if the node has its credentials.

        Raises ClusterError, CommandError.
        """
        given = self.given
        layout = Layout(self.data, machine_defaults()).changed(given | override(nodes=1))
        layout = network.chosen(layout, given, joins=True)
        network.check(layout)
        name = given.values.machine or host_name()
        listen = self.listen or own_address(self.server, name)
        if ':' not in listen:
            listen = join_address(listen, KUBELET_PORT)
        host = listen.rpartition(':')[0].strip('[]')  # the agent's own settings refuse a wrong port
        gitignore.make_directory(env.disk, self.data)
        os.close(os.open(self.data / started.LOCK_FILE, os.O_CREAT, 0o600))
        started.add(self.data, env)
        credentials = Credentials(env, self.data.absolute(), name, host)
        if found is not None:
            asyncio.run(credentials.request(found))
        print(f'node {name} at {listen}; Ctrl-C stops it, its pods keep running', file=sys.stderr, flush=True)
        layout = layout.changed(override(image_sources=image_sources(self.data, given, env), port_base=self._port_base))
        settings = layout.settings
        certificate, key = credentials.pair('serving')
        flags = {
            'name': name,
            'kubeconfig': str(credentials.kubeconfig),
            'data-dir': str(self.data),
            'listen': listen,
            'tls-cert': str(certificate),
            'tls-key': str(key),
            'client-ca': str(credentials.authority),
            'labels': settings.labels,
            'register-with-taints': ','.join(settings.taints),
            'machine-programs-remedy': 'restart its `kctl agent` with KNODE_MACHINE_PROGRAMS=allow',
            **dns_flags(self.cluster_dns, host),
        }
        words = [*(f'--{flag}={value}' for flag, value in flags.items()), *arguments(node_flags(layout))]
        return process.main('knode', agent.joined(credentials), NodeConfig.load(words, prog='kctl agent'))


def dns_flags(cluster_dns: str, host: str) -> dict[str, str]:
    """The flags with which a node runs a name server, beside the others of its cluster."""
    return {'cluster-dns': cluster_dns, 'dns-listen': join_address(host, DNS_PORT)} if cluster_dns else {}


def image_sources(data: Path, given: Overrides, env: Env) -> tuple[str, ...]:
    """The node's image sources, which are the only setting that it remembers. Raises CommandError.

    `stored.FALLBACK` has to be given at each start, because the file does not tell it from the former default.
    """
    file = data / 'image-sources'
    sources = given.values.image_sources
    if 'image_sources' not in given or sources == ('',):
        kept = values.comma_list(read_text(env.disk, file)) if env.disk.exists(file) else None
        sources = machine_defaults().image_sources if kept is None or kept == stored.FALLBACK else kept
    try:
        values.check_image_sources(sources)
    except ClusterError as e:
        raise CommandError(str(e)) from None
    env.disk.replace(file, ','.join(sources).encode())
    return sources


def own_address(server: str, name: str) -> str:
    """The address by which this machine reaches the server. For a server on this machine, it is a free loopback one."""

    parts = urlsplit(server)
    try:
        address = source_address((parts.hostname or '', parts.port or 443))
    except OSError as e:
        raise CommandError(f'{server} cannot be reached: {e}; name the own address with --listen') from None
    if not ip_address(address).is_loopback:
        return address
    spread = int.from_bytes(hashlib.sha256(f'{server} {name}'.encode()).digest()[:4])
    return str(JOINED_BLOCK[1 + spread % (JOINED_BLOCK.num_addresses - 2)])
