"""`kctl agent`: make this machine a node of a running cluster, and be its agent in this terminal."""

from __future__ import annotations

import asyncio
import hashlib
import ipaddress
import socket
import sys
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.jointokens import ROSTER_ENTRY
from kcore import gitignore, imports
from kcore.env import Env
from kctl.verbs.lib.clusters import AGENT_DATA, DEVICES, DIRECTORY, NOT_EMPTY, configurable, one_line_errors
from kctl.verbs.lib.machines import NODE_TAINT, install, options_follow_subcommand, secret_from
from kctl.verbs.lib.suggestions import Commands
from kubeling.cluster.settings import network
from kubeling.cluster.settings.images import image_options, node_flags, parse_sources
from kubeling.cluster.settings.layout import ADDRESSES, DNS_PORT, NEW_SOURCES, OLD_SOURCES, ClusterError, Layout

if TYPE_CHECKING:
    from knode.agent.discovery import Discovery

TOKEN_VARIABLE = 'KUBELING_JOIN_TOKEN'  # noqa: S105 — a name
KUBELET_PORT = 10250
JOINED_BLOCK = ipaddress.IPv4Network(f'127.{ADDRESSES["joined nodes"]}.0.0/11')
"""Loopback addresses of nodes that join a cluster on this machine."""

TOKEN = click.option(
    '--token',
    default='',
    envvar=TOKEN_VARIABLE,
    show_envvar=True,
    help='Join token (`kctl token create`); not needed once the machine has joined.',
)
TOKEN_FILE = click.option(
    '--token-file',
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
    help='File with the join token, or - for standard input: other users of this machine see the flags of processes.',
)


@click.group('agent', cls=Commands, invoke_without_command=True, subcommand_metavar='[install]')
@click.option('--server', 'servers', default='', help='URL of an API server; several with commas.')
@TOKEN
@TOKEN_FILE
@click.option('--name', type=NOT_EMPTY, help="Name of the node; default: the machine's.")
@click.option(
    '--data-dir',
    type=DIRECTORY,
    default=AGENT_DATA,
    show_default=True,
    help='Where the node keeps its credentials and pods.',
)
@click.option(
    '--listen', '--address', default='', help='HOST[:PORT] of the kubelet API; the host is the address of the node.'
)
@click.option('--labels', default='', help='Further node labels, a=b,c=d.')
@NODE_TAINT
@DEVICES
@click.option(
    '--cluster-dns', default='', help='Address of the Service kube-system/kube-dns, where pods ask for names.'
)
@network.network_options
@image_options
@click.pass_context
@one_line_errors
@configurable
def command(
    ctx: click.Context, *, servers: str, token: str, token_file: Path | None, data_dir: Path, **given: Any
) -> None:
    """Join a cluster and run its pods on this machine, until interrupted."""
    if ctx.invoked_subcommand:
        return options_follow_subcommand(ctx)
    with imports.quickly():
        from knode.agent.discovery import Invitation, discover  # noqa: PLC0415
        from knode.agent.join import Credentials  # noqa: PLC0415

    env = Env.real()
    urls = tuple(url(s) for s in servers.split(',') if s)
    secret = cache(lambda: join_token(token, token_file, env))
    if not (Layout.load(data_dir, env) or Layout(data_dir)).has_peers:
        if not urls:
            raise click.UsageError("Missing option '--server'.")
        joined = Credentials(env, data_dir, '', '').good() and not env.disk.exists(data_dir / 'roster.json')
        found = None if joined else asyncio.run(discover(Invitation(urls, secret()), env))
        if found is None or ROSTER_ENTRY not in found.data:
            ctx.exit(_run_node(urls, found, data_dir, env, **given))
    return _run_machine(urls, secret, data_dir, env, **given)


command.add_command(install)


def _run_machine(
    urls: tuple[str, ...],
    token: Callable[[], str],
    data_dir: Path,
    env: Env,
    *,
    name: str | None,
    listen: str,
    labels: str,
    cluster_dns: str,
    **more: Any,
) -> None:
    """Run as an agent in a cluster of `kctl server`, whose roster also gives the address of the name server."""
    with imports.quickly():
        from kubeling.cluster.machines import launch  # noqa: PLC0415
        from kubeling.cluster.machines.settings import Options  # noqa: PLC0415

    host, _, port = listen.partition(':')
    if port not in ('', str(KUBELET_PORT)):
        raise CommandError(f'--listen: the machines of this cluster use port {KUBELET_PORT}')
    options = Options(name=name, address=host or None, labels=labels or None, **more)
    launch.run(launch.Start(data=data_dir.resolve(), server=False, options=options, urls=urls, token=token), env)


def _run_node(
    urls: tuple[str, ...],
    found: Discovery | None,
    data_dir: Path,
    env: Env,
    *,
    name: str | None,
    listen: str,
    labels: str,
    taints: tuple[str, ...] | None,
    cluster_dns: str,
    pod_network: str | None,
    pod_range: str | None,
    service_range: str | None,
    published: tuple[str, ...] | None,
    mounts: tuple[str, ...] | None,
    devices: tuple[str, ...] | None,
    **images: Any,
) -> int:
    """Run a node agent alone, in any other cluster. found: None if the node has its credentials."""
    with imports.quickly():
        from kcore import process  # noqa: PLC0415
        from knode.agent import main as agent  # noqa: PLC0415
        from knode.agent.join import Credentials  # noqa: PLC0415
        from knode.node.config import NodeConfig  # noqa: PLC0415

    own = Layout(data_dir, nodes=1, published=published or (), mounts=mounts or ())
    own = network.chosen(own, pod_network, pod_range, service_range)
    network.check(own)
    name = name or socket.gethostname().lower().partition('.')[0]
    where = listen if ':' in listen else f'{listen or own_address(urls[0], name)}:{KUBELET_PORT}'
    gitignore.make_directory(env.disk, data_dir)
    credentials = Credentials(env, data_dir.absolute(), name, where.rpartition(':')[0].strip('[]'))
    if found is not None:
        asyncio.run(credentials.request(found))
    print(f'node {name} at {where}; Ctrl-C stops it, its pods go on', file=sys.stderr, flush=True)
    certificate, key = credentials.pair('serving')
    config = NodeConfig.load(
        [
            '--name',
            name,
            '--kubeconfig',
            str(credentials.kubeconfig),
            '--data-dir',
            str(data_dir),
            '--listen',
            where,
            '--tls-cert',
            str(certificate),
            '--tls-key',
            str(key),
            '--client-ca',
            str(credentials.authority),
            '--labels',
            labels,
            '--register-with-taints',
            ','.join(taints or ()),
            *(['--devices', ','.join(devices)] if devices else []),
            *names(cluster_dns, where),
            *image_flags(data_dir, env, **images),
            *(f'--{flag}={value}' for flag, value in network.node_flags(own).items()),
        ],
        prog='kctl agent',
    )
    return process.main('knode', agent.joined(credentials), config)


def names(cluster_dns: str, where: str) -> list[str]:
    """The flags with which a node runs a name server, beside the others of its cluster."""
    if not cluster_dns:
        return []
    return ['--cluster-dns', cluster_dns, '--dns-listen', f'{where.rpartition(":")[0]}:{DNS_PORT}']


def image_flags(
    data_dir: Path,
    env: Env,
    *,
    image_sources: str | None,
    registry_mirrors: tuple[str, ...] | None,
    insecure_registries: tuple[str, ...] | None,
) -> list[str]:
    """The node's image flags.

    It keeps its sources; one that has run without them is from release 0.1. Raises CommandError.
    """
    file = data_dir / 'image-sources'
    default = ','.join(OLD_SOURCES if env.disk.exists(data_dir / 'pods') else NEW_SOURCES)
    text = image_sources or (env.disk.read(file).decode() if env.disk.exists(file) else default)
    try:
        flags = node_flags(parse_sources(text), registry_mirrors or (), insecure_registries or ())
    except ClusterError as e:
        raise CommandError(str(e)) from None
    env.disk.replace(file, text.encode())
    return [f'--{name}={value}' for name, value in flags.items()]


def join_token(token: str, file: Path | None, env: Env) -> str:
    """The join token from the flag or from its file. Raises CommandError."""
    if file is None:
        return token
    if token:
        raise CommandError(f'--token (or {TOKEN_VARIABLE}) and --token-file exclude each other')
    return secret_from(file, '--token-file', 'Token', env)


def url(text: str, option: str = '--server') -> str:
    """The https URL of an API server, from the value of an option. Raises CommandError."""
    found = text if '://' in text else f'https://{text}'
    if urlsplit(found).scheme != 'https' or not urlsplit(found).hostname:
        raise CommandError(f'{option}: {text!r} is not the https URL of an API server')
    return found.rstrip('/')


def own_address(server: str, name: str) -> str:
    """The address by which this machine reaches the server. For a server on this machine, it is a free loopback one."""
    from kubeling.cluster.machines.settings import source_address  # noqa: PLC0415

    parts = urlsplit(server)
    try:
        address = source_address((parts.hostname or '', parts.port or 443))
    except OSError as e:
        raise CommandError(f'{server} cannot be reached: {e}; name the own address with --listen') from None
    if not ipaddress.ip_address(address).is_loopback:
        return address
    spread = int.from_bytes(hashlib.sha256(f'{server} {name}'.encode()).digest()[:4])
    return str(JOINED_BLOCK[1 + spread % (JOINED_BLOCK.num_addresses - 2)])
