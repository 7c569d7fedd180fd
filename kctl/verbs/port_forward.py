"""`kctl port-forward`: local ports that lead into a pod.

Over SPDY/3.1, as every Kubernetes speaks it: one tunnel, and two streams in it for each connection.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from kclient.blocking.errors import CommandError, Unreachable
from kcore.env.openfiles import raise_open_files
from kcore.ip import join_address
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, status_of
from kcore.tasks import first
from kctl.verbs.lib import completing
from kctl.verbs.lib.session import Session, Verb, say, with_session
from kctl.verbs.lib.targets import named

if TYPE_CHECKING:
    from kctl.verbs.lib.tunnel import Tunnel


@dataclass(frozen=True, slots=True)
class Forward:
    """A local port and the pod's port that it leads to. The local port 0 means any free one."""

    local: int
    remote: int


LOOPBACKS = ('127.0.0.1', '::1')


@click.command('port-forward', cls=Verb)
@with_session
@click.argument('target', shell_complete=completing.pods)
@click.argument('ports', nargs=-1, required=True)
@click.option('--address', default='localhost', help='Addresses to listen on, separated by commas.')
def command(session: Session, target: str, ports: tuple[str, ...], address: str) -> int:
    """Forward local ports to a pod: `port-forward hello-x 8080:80`, `port-forward deploy/hello :http`."""
    pod, service = _pod(session, target)
    phase = status_of(pod).get('phase')
    if phase != 'Running':
        raise CommandError(f'unable to forward port because pod is not running. Current status={phase}')
    forwards = [parse(text, pod, service) for text in ports]
    meta = pod['metadata']
    path = PODS.path(meta['namespace'], meta['name'], 'portforward')
    addresses = list(dict.fromkeys(address.split(',')))
    try:
        return asyncio.run(_run(session, path, forwards, addresses))
    except KeyboardInterrupt:
        return 0


def _pod(session: Session, text: str) -> tuple[Obj, Obj | None]:
    """Return the pod that an argument selects, and the Service if the argument names one.

    Raises CommandError, ApiError.
    """
    from kctl.verbs.lib.workloads import for_connections, pods_of  # noqa: PLC0415 — a pod needs none of it

    target = named(session, [text], default_kind='pods')[0]
    obj = session.http.get(target.path)
    if target.known.resource == PODS:
        return obj, None
    pod = min(pods_of(session, obj, target.label), key=for_connections)
    return pod, obj if obj.get('kind') == 'Service' else None


def parse(text: str, pod: Obj, service: Obj | None = None) -> Forward:
    """Parse `8080:80`, `80` or `:http`. For a Service, the ports are its own. Raises CommandError."""
    local, colon, remote = text.partition(':')
    remote = remote if colon else local
    number = _service_port(service, remote) if service else remote
    port = int(number) if number.isdecimal() else _container_port(pod, number)
    if colon:
        here = local or '0'
    elif text.isdecimal():
        here = text
    else:
        here = str(port)
    if not here.isdecimal() or not 0 <= int(here) <= 65535 or not 1 <= port <= 65535:
        raise CommandError(f'error parsing port {text!r}')
    return Forward(int(here), port)


def _service_port(service: Obj, text: str) -> str:
    found = next((p for p in service['spec'].get('ports') or () if text in {str(p['port']), p.get('name')}), None)
    if found is None:
        raise CommandError(f'Service {service["metadata"]["name"]} does not have a service port {text}')
    return str(found.get('targetPort') or found['port'])


def _container_port(pod: Obj, name: str) -> int:
    containers = [*pod['spec']['containers'], *(pod['spec'].get('initContainers') or ())]
    ports = [p for c in containers for p in c.get('ports') or ()]
    found = next((p['containerPort'] for p in ports if p.get('name') == name), None)
    if found is None:
        raise CommandError(f'Pod {pod["metadata"]["name"]!r} does not have a named port {name!r}')
    return int(found)


async def _run(session: Session, path: str, forwards: list[Forward], addresses: list[str]) -> int:
    from kctl.verbs.lib.routed import network_to  # noqa: PLC0415 — asyncio's TLS is half of this verb's start
    from kctl.verbs.lib.tunnel import Tunnel  # noqa: PLC0415

    http = session.http
    headers = http.headers
    servers: list[asyncio.Server] = []
    async with network_to(http.server, http.config) as network:
        tunnel = await Tunnel.open(http.config, http.server, headers, path, network)
        try:
            for forward in forwards:
                await _listen_on_all(tunnel, forward, addresses, servers)
            # kubectl too ends at the first error: the pod may be gone, and a script can then start a new forward.
            await first(tunnel.run(), tunnel.failed.wait())
        finally:
            for server in servers:
                server.close()
            tunnel.close()
    raise Unreachable('error: lost connection to pod')


async def _listen_on_all(tunnel: Tunnel, forward: Forward, addresses: list[str], servers: list[asyncio.Server]) -> None:
    """Add to `servers` a listener for each address, all on one port. Raises CommandError.

    `localhost` stands for both loopback addresses, of which one is enough: a machine may lack IPv6.
    """
    loopbacks = [one for one in LOOPBACKS if 'localhost' in addresses and one not in addresses]
    failures = []
    for address in (*loopbacks, *(one for one in addresses if one != 'localhost')):
        try:
            servers.append(await _listen(tunnel, forward, address))
        except CommandError as e:
            failures.append(e)
            if address not in loopbacks or len(failures) == len(LOOPBACKS):
                raise (failures[0] if address in loopbacks else e) from None
        else:
            forward = Forward(servers[-1].sockets[0].getsockname()[1], forward.remote)


async def _listen(tunnel: Tunnel, forward: Forward, address: str) -> asyncio.Server:
    from kctl.verbs.lib.local_connection import LocalConnection  # noqa: PLC0415 — slow to import, as the tunnel is

    def accept() -> LocalConnection:
        say(f'Handling connection for {port}')
        return LocalConnection(tunnel, forward.remote)

    raise_open_files()
    try:
        server = await asyncio.get_running_loop().create_server(accept, address, forward.local)
    except OSError as e:
        raise CommandError(f'unable to listen on port {forward.local}: {e.strerror or e}') from None
    port = server.sockets[0].getsockname()[1]
    say(f'Forwarding from {join_address(address, port)} -> {forward.remote}')
    return server
