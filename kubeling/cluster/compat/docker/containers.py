"""Registries and the nodes of kind clusters as Docker's containers, and their network.

Source: the Docker Engine API, ContainerInspect and NetworkInspect; the labels of kind's nodes.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from kclient.blocking.errors import CommandError
from kcore.contracts.private import PublishedPort
from kcore.env import Env
from kcore.ip import join_address
from kcore.meta.objects import Obj
from kubeling.build.local import NoSuchObject
from kubeling.cluster.compat.docker import registries
from kubeling.cluster.compat.docker.refusals import ONE_NETWORK, Unsupported
from kubeling.cluster.compat.docker.registries import NETWORK, Registry, id_of
from kubeling.cluster.compat.kind import clusters
from kubeling.cluster.directory import supervisors
from kubeling.cluster.settings.layout import ADDRESSES, LOCALHOST, Layout
from kubeling.text.govalues import GoMap

HEADINGS = {'ID': 'CONTAINER ID', 'Image': 'IMAGE', 'Status': 'STATUS', 'Ports': 'PORTS', 'Names': 'NAMES'}
NETWORK_HEADINGS = {'ID': 'NETWORK ID', 'Name': 'NAME', 'Driver': 'DRIVER', 'Scope': 'SCOPE'}
SHORT_ID = 12


@dataclass(frozen=True, slots=True)
class KindNode:
    """A node of a kind cluster. Its number begins at 1."""

    layout: Layout
    number: int


@dataclass(frozen=True, slots=True)
class Container:
    """What Docker would tell of a registry or a node."""

    subject: Registry | KindNode
    name: str
    image: str
    is_running: bool
    address: str
    """Its address in kind's network; empty if it is not connected."""
    ports: Mapping[str, tuple[str, int]]
    """The machine's address for each published port, such as `5000/tcp`."""
    labels: Mapping[str, str]

    @property
    def state(self) -> str:
        return 'running' if self.is_running else 'exited'

    def inspection(self) -> Obj:
        ports = GoMap({inner: [{'HostIp': ip, 'HostPort': str(port)}] for inner, (ip, port) in self.ports.items()})
        endpoint = {'NetworkID': id_of(NETWORK), 'IPAddress': self.address, 'GlobalIPv6Address': ''}
        return {
            'Id': id_of(self.name),
            'Name': f'/{self.name}',
            'State': {'Status': self.state, 'Running': self.is_running},
            'Config': {'Hostname': self.name, 'Image': self.image, 'Labels': GoMap(self.labels)},
            'NetworkSettings': {
                'IPAddress': self.subject.address if isinstance(self.subject, Registry) else '',
                'Ports': ports,
                'Networks': GoMap({NETWORK: endpoint} if self.address else {}),
            },
        }

    def row(self) -> Obj:
        return {
            'ID': id_of(self.name)[:SHORT_ID],
            'Image': self.image,
            'State': self.state,
            'Status': 'Up' if self.is_running else 'Exited',
            'Ports': ', '.join(f'{join_address(*outer)}->{inner}' for inner, outer in self.ports.items()),
            'Names': self.name,
            'Labels': ','.join(map('='.join, self.labels.items())),
        }


def every(env: Env) -> Iterator[Container]:
    for one in registries.every(env):
        ports = {f'{one.inner_port}/tcp': (LOCALHOST, one.port)}
        address = one.address if one.is_connected else ''
        yield Container(one, one.name, one.image, one.process(env) is not None, address, ports, {})
    for name in clusters.names(env):
        yield from _nodes(clusters.find(name, env), env)


def _nodes(layout: Layout, env: Env) -> Iterator[Container]:
    is_running = not clusters.why_stopped(layout, env)
    published = map(PublishedPort.parse, layout.settings.published)
    ports = {f'{one.target}/{one.protocol.lower()}': (one.ip, one.port) for one in published}
    ports['6443/tcp'] = layout.address('api', 1)
    for number in range(1, layout.settings.nodes + 1):
        name = layout.node_name(number)
        role = 'control-plane' if re.search(r'-control-plane\d*$', name) else 'worker'
        labels = {'io.x-k8s.kind.cluster': layout.data.name, 'io.x-k8s.kind.role': role}
        own = ports if role == 'control-plane' else {}
        yield Container(
            KindNode(layout, number), name, 'kindest/node', is_running, layout.node_address(number), own, labels
        )


def _is_named(name: str, text: str) -> bool:
    return text == name or (len(text) >= SHORT_ID and id_of(name).startswith(text))


def find(text: str, env: Env) -> Container:
    """The container with a name or an id. Raises NoSuchObject."""
    for container in every(env):
        if _is_named(container.name, text.removeprefix('/')):
            return container
    raise NoSuchObject(f'No such container: {text}')


def change(verb: str, text: str, env: Env, *, force: bool = False) -> None:
    """Apply `start`, `stop`, `rm`, `connect` or `disconnect` to a registry. Raises CommandError, OSError."""
    with registries.locked(env):
        container = find(text, env)
        registry = container.subject
        if not isinstance(registry, Registry):
            raise Unsupported(f'`{verb}` for the node {text}', 'use `kind delete cluster` or `kubectl drain`')
        match verb:
            case 'start':
                registry.start(env)
            case 'stop' if not registry.is_removed_at_stop:
                registry.stop(env)
            case 'rm' if container.is_running and not force:
                raise CommandError(f'cannot remove container "/{registry.name}": stop it first, or use --force')
            case 'rm' | 'stop':
                registry.remove(env)
            case 'connect':
                registry.connect(env)
            case 'disconnect':
                registry.disconnect()


def selected(rows: list[Obj], filters: Sequence[str]) -> list[Obj]:
    """The rows of containers or networks that have all labels of `--filter`, and one value of each other key."""
    wanted: dict[str, list[str]] = {}
    for text in filters:
        key, _, value = text.partition('=')
        if key not in {'name', 'label', 'status', 'ancestor'}:
            raise Unsupported(f'the filter {key}', 'use name, label, status or ancestor')
        wanted.setdefault(key, []).append(value)
    for key, values in wanted.items():
        combined = all if key == 'label' else any
        rows = [row for row in rows if combined(_passes(row, key, value) for value in values)]
    return rows


def _passes(row: Obj, key: str, value: str) -> bool:
    match key:
        case 'label':
            return any(value in {label, label.partition('=')[0]} for label in row.get('Labels', '').split(','))
        case 'status':
            return value == row.get('State')
        case 'ancestor':
            return value == row.get('Image')
    name = row.get('Names') or row['Name']
    try:
        return bool(re.search(value, name) or re.search(value, f'/{name}'))
    except re.error as e:
        raise CommandError(f'the filter name={value} is no regular expression: {e}') from None


def check_network(text: str) -> None:
    """Raise NoSuchObject unless the text names kind's network."""
    if not _is_named(NETWORK, text):
        raise NoSuchObject(f'network {text} not found; {ONE_NETWORK}')


def network_row() -> Obj:
    return {'ID': id_of(NETWORK)[:SHORT_ID], 'Name': NETWORK, 'Driver': 'bridge', 'Scope': 'local'}


def network(text: str, kubeconfigs: Sequence[Path], env: Env) -> Obj:
    """Describe kind's network. Scripts take addresses for load balancers from its subnet, so it is the range of those.

    Each cluster has its own range. That of the current context is shown, or else that of the first cluster.
    The gateway is the address at which pods reach the programs of the machine.
    """
    check_network(text)
    members = [container for container in every(env) if container.address and container.is_running]
    layouts = {one.subject.layout.data: one.subject.layout for one in members if isinstance(one.subject, KindNode)}
    current = supervisors.data_of(kubeconfigs, None, env)
    layout = layouts[current] if current in layouts else next(iter(layouts.values()), Layout(Path()))
    addresses = {
        'Subnet': f'127.{ADDRESSES["load balancers"] + layout.block}.0.0/16',
        'Gateway': layout.node_address(1),
    }
    return {
        'Name': NETWORK,
        'Id': id_of(NETWORK),
        'Scope': 'local',
        'Driver': 'bridge',
        'EnableIPv6': False,
        'IPAM': {'Driver': 'default', 'Config': [addresses]},
        'Containers': GoMap(
            {id_of(one.name): {'Name': one.name, 'IPv4Address': f'{one.address}/8'} for one in members}
        ),
    }
