"""Where everything of a local cluster is: files below one data directory, ports from one base, addresses in 127/8.

    <data>/cluster.json            what was started; `up` without flags starts the same again
    <data>/kubeling.yaml           the user's configuration, or a link to it
    <data>/kubeconfig              for people (0600)
    <data>/urls.json               the ports of 127.0.0.1 that `kctl url` has given to Services
    <data>/pki/                    authority, certificates, component kubeconfigs
    <data>/node-1/manifests/       static pods of a node: drop a manifest in
    <data>/store-1/ … node-1/ …    the durable state of each member and node
    <data>/logs/<component>.log    one JSON object a line
    <data>/run/<component>.pid     who runs

Allocation of 127.0.0.0/8 (`ADDRESSES`, `PORTS`). A cluster listens elsewhere only if the user configures that:

    127.0–63        the user's own; of 127.0.0.1 a cluster has ports from its base on: API servers, store, managers
    127.64–95       pods: what they listen at
    127.96–127      Services: their ports; names at port 53 of the tenth address
    127.128–159     nodes: AGENT_PORTS, or from 80 above the base on where those are taken; node ports, host ports
    127.160–191     nodes that join by `kctl agent`: the same
    127.192–223     load balancers: their Services' ports; the first address is the ingress's: 80 and 443
    127.224–254     pods of the other members of a federation (`kcore.contracts.clusterset`)

A cluster has one /16 of each range, selected by the hundreds of its port base. Joined nodes share one range. The blocks
repeat every 3,200 ports: `claims.py` keeps two clusters with the same block from running at once.
With `--pod-network private`, pods and Services have other ranges, which exist only in the cluster's own namespaces.
"""

import os
import re
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import ClassVar, Final, Literal, Self

import orjson

from kcore.contracts.machines import NO_PODS_TAINT
from kcore.contracts.simulation import simulator_of
from kcore.env import Env
from kcore.ip import IPV4, ip_ranges, join_address
from kcore.statefile import add_checksum, verify_checksum
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import stored
from kubeling.cluster.settings.model import REMEMBERED, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides
from kubeling.cluster.settings.systems import IS_LINUX

TEST_PORT_BASE = 26_440
"""Test clusters search for free ports from here on, away from those of `kctl cluster up`."""
KUBELET_PORT = 10250
HEALTHZ_PORT = 10248
DNS_PORT = 10053
"""The port of each node's name server, which pods reach at port 53 of the Service."""
AGENT_PORTS = (KUBELET_PORT, HEALTHZ_PORT, DNS_PORT)
OWN_AGENT_PORTS = 80
"""The offset in a cluster's hundred ports from which its agents listen if they cannot have the usual ports."""
KIND_API_PORT = 6443
"""The port at which pods reach the API on the first node of `kctl kind`."""
ADDRESS_BLOCKS = 32
LOCALHOST = '127.0.0.1'
CONFIG_FILE = 'kubeling.yaml'
CONTAINER_FILE = 'container.json'
CONTAINER_VARIABLE = 'KUBELING_CONTAINER_DATA'
"""Names the data directory inside the containers of `--in docker`."""
URL_FILE = 'urls.json'
SHELL_VARIABLE = 'KUBELING_SHELL'
"""Names the cluster's context inside `kctl shell`."""

ADDRESSES = {'pods': 64, 'services': 96, 'nodes': 128, 'joined nodes': 160, 'load balancers': 192}
"""For each use of loopback addresses, the second octet of the first of its ADDRESS_BLOCKS."""
PORTS = {
    'api': range(3, 12),
    'registry': range(15, 16),
    'ingress': range(16, 18),
    'store': range(21, 30),
    'store http': range(41, 50),
    'manager': range(61, 80),
}
"""The ports of each kind of listener on LOCALHOST, as offsets from the cluster's port base."""

_OWN_KEYS = {'members': list, 'agent_ports': int, 'machine': str, 'uid': str, 'ip': str}
"""The keys of cluster.json that are fields of a layout and no settings, with their types."""

UpstreamRole = Literal['kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'bridge']
Role = Literal['store', 'api', 'manager', 'node', 'coordinator', 'simulator', 'registry', UpstreamRole]
API_SERVER: Final = 'kube-apiserver'
CONTROLLER_MANAGER: Final = 'kube-controller-manager'
SCHEDULER: Final = 'kube-scheduler'
PROGRAMS: tuple[Role, ...] = (API_SERVER, CONTROLLER_MANAGER, SCHEDULER)
"""The programs of `--control-plane upstream`. Each is a role of its own."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The paths, ports and addresses that follow from a data directory and its settings."""

    data: Path
    settings: ClusterSettings = field(default_factory=ClusterSettings)
    members: tuple[int, ...] = ()
    """The Raft ids of the store's members in order; empty while each is the original one, with its number as id."""
    agent_ports: int = 0
    """The first of the ports that agents have instead of AGENT_PORTS, where those are taken."""

    has_peers: ClassVar[bool] = False
    """Whether the cluster may have other machines. They share its roster, its ports and its keys."""

    def changed(self, given: Overrides) -> Self:
        """This layout with other values for some settings. Nothing is checked."""
        return replace(self, settings=given.applied_to(self.settings))

    @property
    def port_base(self) -> int:
        return self.settings.port_base

    @property
    def command(self) -> str:
        """The `kctl` command that starts this cluster."""
        return 'cluster up'

    @property
    def is_server(self) -> bool:
        return self.settings.apis > 0

    @property
    def in_terminals(self) -> bool:
        """Whether `kctl cluster server` runs it. Each API server then listens at its own port and at `common_api`."""
        return self.settings.apis > 1 and not self.settings.shared_api_port

    @property
    def common_api(self) -> tuple[str, int]:
        """The address at which a cluster in terminals answers, whichever of its API servers run."""
        return self._port('api', 1)

    @property
    def simulators(self) -> int:
        return simulator_of(self.settings.simulated_nodes)

    @property
    def registry_host(self) -> str:
        """The cluster's own registry, as image names have it."""
        return f'localhost:{self.address("registry", 1)[1]}'

    @property
    def ingress_ports(self) -> tuple[int, int]:
        """The ports of localhost at which Ingresses answer HTTP and HTTPS."""
        return self._port('ingress', 1)[1], self._port('ingress', 2)[1]

    @property
    def context(self) -> str:
        """What the cluster is called in kubeconfigs: by its name, else by the directory that it belongs to."""
        folder = self.data.parent if self.data.name == '.kubeling' else self.data
        name = self.settings.name or re.sub(r'[^a-z0-9]+', '-', folder.name.lower()).strip('-') or str(self.port_base)
        # `kubeling-2` is the second API server of whichever cluster a kubeconfig is about.
        return f'kubeling-{name}' if not name.isdigit() else f'kubeling-dir-{name}'

    @property
    def block(self) -> int:
        """Which of the blocks of addresses is this cluster's."""
        return self.port_base // 100 % ADDRESS_BLOCKS

    def cidr(self, owner: str) -> str:
        """This cluster's part of the addresses of an owner in `ADDRESSES`."""
        return f'127.{ADDRESSES[owner] + self.block}.0.0/16'

    @property
    def cluster_cidr(self) -> str:
        return self.settings.pod_range or self.cidr('pods')

    @property
    def service_cidr(self) -> str:
        return self.settings.service_range or self.cidr('services')

    @property
    def kubernetes_service_ip(self) -> str:
        return str(ip_ranges(self.service_cidr)[0][1])

    @property
    def node_cidr(self) -> str:
        return self.cidr('nodes')

    @property
    def cluster_dns(self) -> str:
        """The address of the Service kube-system/kube-dns: the tenth of the range, as is usual."""
        return str(ip_ranges(self.service_cidr)[0][10])

    def node_name(self, n: int) -> str:
        return self.settings.node_names[n - 1] if n <= len(self.settings.node_names) else f'node-{n}'

    def node_address(self, n: int) -> str:
        """The address of a node's agent on the machine's network."""
        return str(IPV4.range(self.node_cidr)[n])

    def owner(self, address: str, port: int) -> str:
        """The component of this cluster that may listen there; empty if none."""
        if self.settings.registry and (address, port) == self.address('registry', 1):
            return 'registry'
        if address == LOCALHOST:
            return next((owner for owner, ports in PORTS.items() if port - self.port_base in ports), '')
        return next((o for o in ADDRESSES if IPV4.address(address) in IPV4.range(self.cidr(o))), '')

    @property
    def spare_address(self) -> str:
        """An address of the nodes' block that no node has. A port that is taken there is taken on all addresses."""
        return f'127.{128 + self.block}.255.254'

    def agent_port(self, usual: int) -> int:
        """The port that an agent has instead of one of AGENT_PORTS."""
        return self.agent_ports + AGENT_PORTS.index(usual) if self.agent_ports else usual

    def listens(self, role: Role) -> bool:
        """Whether the components of a role have an `address`."""
        return role not in {'simulator', 'bridge'} and not (role == 'manager' and self.settings.is_upstream)

    def address(self, role: Role, n: int) -> tuple[str, int]:
        """Where member `n` (from 1) of a role serves its clients."""
        match role:
            case 'api' if n == 1 and self.in_terminals:  # the first port is the common one
                return self._port('api', self.settings.apis + 1)
            case 'api' | 'coordinator' | 'kube-apiserver':
                return self._port('api', 1 if self.settings.shared_api_port else n)
            case 'store' | 'manager':
                return self._port(role, n)
            case 'kube-controller-manager' | 'kube-scheduler':  # our only manager leaves these ports free
                return self._port('manager', 1 + PROGRAMS.index(role))
            case 'node' if not IS_LINUX:  # macOS has only one loopback address
                return LOCALHOST, self.port_base + OWN_AGENT_PORTS + n - 1
            case 'node':
                return self.node_address(n), self.agent_port(KUBELET_PORT)
            case 'registry':
                return (
                    (LOCALHOST, self.settings.registry_port)
                    if self.settings.registry_port
                    else self._port('registry', n)
                )
            case 'simulator' | 'bridge':
                raise ValueError(f'a {role} listens nowhere')

    def store_http(self, n: int) -> tuple[str, int]:
        """Health and metrics of store member `n`."""
        return self._port('store http', n)

    def _port(self, owner: str, n: int) -> tuple[str, int]:
        return LOCALHOST, self.port_base + PORTS[owner][n - 1]

    def member(self, n: int) -> int:
        """The Raft id of store member `n`: its number, or what it got when it was replaced."""
        return self.members[n - 1] if self.members else n

    def store_data(self, n: int) -> Path:
        """The data directory of store member `n`.

        A replacement gets a new one, so that the old data can be examined.
        """
        return self.data / (f'store-{n}' if self.member(n) == n else f'store-{n}.{self.member(n)}')

    def with_member(self, n: int, member: int) -> Self:
        ids = [self.member(i) for i in range(1, self.settings.stores + 1)]
        ids[n - 1] = member
        return replace(self, members=tuple(ids))

    @property
    def pki(self) -> Path:
        return self.data / 'pki'

    @property
    def policies(self) -> Path:
        """The NetworkPolicies of traced pods, which all nodes of this machine share."""
        return self.data / 'run' / 'policies'

    def manifests(self, n: int) -> Path:
        """Static pods of node `n`."""
        return self.data / f'node-{n}' / 'manifests'

    @property
    def kubeconfig(self) -> Path:
        return self.data / 'kubeconfig'

    def api_urls(self) -> list[str]:
        """The URL of each API server, then the one that they have in common, if that is another."""
        addresses = [self.address('api', n) for n in range(1, self.settings.apis + 1)]
        if self.in_terminals:
            addresses.append(self.common_api)
        return [f'https://{host_and_port(address)}' for address in dict.fromkeys(addresses)]

    def user_urls(self) -> list[str]:
        """The servers of a user's kubeconfig. In terminals, the common address takes the place of the first."""
        urls = self.api_urls()
        if self.in_terminals:
            common = urls.pop()
            return [common, *urls[1:]]
        return urls

    def log(self, component: str) -> Path:
        return self.data / 'logs' / f'{component}.log'

    @property
    def volumes(self) -> Path:
        """The directory of the volumes that the nodes provision."""
        return Path(os.path.abspath(os.environ.get('KNODE_VOLUME_DIR') or self.data / 'persistent-volumes'))

    @property
    def url_file(self) -> Path:
        """The file of the Services' URLs. For a cluster in a container it lies outside, where `kctl url` writes it."""
        return Path(os.environ.get('KNODE_URL_FILE') or self.data / URL_FILE)

    def runs(self, n: int) -> Path:
        """The records of the components that node `n` shows as mirror pods."""
        return self.data / 'run' / f'components-{n}'

    @property
    def release_file(self) -> Path:
        """The file in which the API server copies the store's record of the Kubernetes release."""
        return self.data / 'run' / 'release.json'

    @property
    def bridge_sockets(self) -> Path:
        """The directory of the bridge's sockets, in which upstream's programs run."""
        return self.data / 'run' / 'bridge'

    def pid_file(self, component: str) -> Path:
        return self.data / 'run' / f'{component}.pid'

    def save(self, env: Env) -> None:
        own = {name: getattr(self, name) for name in _OWN_KEYS if hasattr(self, name)}
        content = {**stored.to_json(self.settings), **own}
        env.disk.replace(self.data / 'cluster.json', add_checksum(orjson.dumps(content, option=orjson.OPT_INDENT_2)))

    @staticmethod
    def load(data: Path, env: Env) -> Layout | None:
        """Read the layout from a directory's cluster.json; None if there is none.

        Raises ClusterError when the file is damaged.
        """
        try:
            text = env.disk.read(data / 'cluster.json')
        except FileNotFoundError:
            return None
        try:
            return Layout.parse(data, text)
        except (ValueError, TypeError) as e:
            raise ClusterError(
                f'{data / "cluster.json"} is damaged ({e}); fix it and delete its key "checksum-crc32", '
                'or restore a backup with `kctl restore FILE --force`.'
            ) from e

    @staticmethod
    def load_or_default(data: Path, env: Env) -> Layout:
        """The saved layout, or the default if it is unreadable: stopping and listing processes must always work."""
        try:
            return Layout.load(data, env) or Layout(data)
        except ClusterError:
            return Layout(data)

    @staticmethod
    def parse(data: Path, text: bytes) -> Layout:
        """Parse the text of cluster.json. Raises ValueError or TypeError, and ClusterError for unknown keys."""
        content = verify_checksum(text)
        if 'data' in content:
            raise ValueError('no release writes the path of the directory')
        unknown = ', '.join(sorted(content.keys() - REMEMBERED.keys() - _OWN_KEYS.keys()))
        if unknown:
            raise ClusterError(f'cluster.json was written by a newer release (unknown keys: {unknown}); use that one.')
        own = {name: content[name] for name in _OWN_KEYS if name in content}
        for name, value in own.items():
            if not isinstance(value, _OWN_KEYS[name]):
                raise ValueError(f'{name} cannot be {value!r}')
        own['members'] = tuple(own.get('members', ()))
        kind = MachineLayout if 'machine' in own else Layout
        return kind(data, stored.from_json(content), **own)


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineLayout(Layout):
    """One machine of a cluster of several (`kubeling.cluster.machines`). It has at most one component of each role."""

    machine: str
    """Its name, which is also the name of its Node."""
    uid: str
    """Distinguishes the machine from earlier and later ones of the same name."""
    ip: str

    has_peers: ClassVar[bool] = True

    @property
    def command(self) -> str:
        return 'server' if self.is_server else 'agent'

    @property
    def node_taints(self) -> tuple[str, ...]:
        return (*self.settings.taints, NO_PODS_TAINT) if self.settings.disable_agent else self.settings.taints

    def node_name(self, n: int) -> str:
        return self.machine

    def node_address(self, n: int) -> str:
        return self.ip

    def address(self, role: Role, n: int) -> tuple[str, int]:
        host, port = Layout.address(self, role, n)
        return self.ip if role in ('api', 'store') else host, port

    def api_urls(self) -> list[str]:
        """Its own API server, then its balancer over all of them."""
        return [*Layout.api_urls(self), f'https://{host_and_port(self.address("coordinator", 1))}']


def host_and_port(address: tuple[str, int]) -> str:
    return join_address(*address)
