"""The credentials and flags with which each component of a local cluster runs."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlencode, urlsplit

from kcore.contracts import simulation
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.private import api_address, node_capacity, pod_address
from kcore.contracts.registry import NAMES_FOLDER
from kcore.contracts.revocation import SERVER_GROUP
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.env import Env
from kcore.ip import ip_ranges, join_address
from kcore.network.tls import Identity
from kubeling.cluster.directory import hints, intact
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.credentials import RENEW_BEFORE_DAYS, Leaf, kubeconfig, namespaces_in
from kubeling.cluster.settings.components import Component, all_components, name_of
from kubeling.cluster.settings.layout import (
    DNS_PORT,
    HEALTHZ_PORT,
    KIND_API_PORT,
    LOCALHOST,
    Layout,
    MachineLayout,
    Role,
    host_and_port,
)
from kubeling.cluster.settings.model import OWN_ADDRESS, PRIVATE, ClusterSettings
from kubeling.cluster.settings.systems import IS_LINUX

if TYPE_CHECKING:
    from kubeling.cluster.pki.certificates import Authority

SYSTEM_MASTERS = 'system:masters'
ADMIN = Leaf('admin', 'kubernetes-admin', (SYSTEM_MASTERS,))
MANAGER = Leaf('controller-manager', 'system:kube-controller-manager')
SCHEDULER = Leaf('scheduler', 'system:kube-scheduler')
INGRESS = Leaf('ingress', 'kubeling:ingress')
SIMULATOR = Leaf('simulator', simulation.SIMULATOR_USER)
KUBELET_CLIENT = Leaf('kube-apiserver-kubelet-client', 'kube-apiserver-kubelet-client', (SYSTEM_MASTERS,))
FRONT_PROXY = Leaf('front-proxy-client', 'front-proxy-client')
TOKEN_KEY = 'sa'  # noqa: S105 — a name
"""Name of the key file of service account tokens."""
SECRET_KEYS = 'encryption.keys'  # noqa: S105 — a name
"""Name of the file of keys that seal Secrets at rest."""
LOGINS_FILE = 'registry-logins.json'
STORE_CLIENT = Leaf('kube-apiserver-store-client', 'kube-apiserver-store-client')
CERTIFIED_NODES = 256
"""The most podCIDRs of a family that a node's certificate covers."""
SHUTDOWN_GRACE_S = 5.0
"""The grace period of a stopped machine's pods. With the agent's final reports it is less than the supervisor's."""


def _sharing_flags(layout: Layout, n: int) -> dict[str, str]:
    """The flags of an API server that shares a port with others.

    With `--api-processes` each has its own audit log, or they would rotate each other's away.
    """
    if layout.in_terminals:
        return {'common-listen': host_and_port(layout.common_api)}
    if not layout.settings.shared_api_port:
        return {}
    flags = {'permit-port-sharing': ''}
    audit_log = os.environ.get('KAPI_AUDIT_LOG_PATH')
    if n > 1 and audit_log and audit_log != '-':
        flags['audit-log-path'] = f'{audit_log}-{n}'
    return flags


def _programs_flags(layout: Layout, variable: str) -> dict[str, str]:
    """The flags for `--machine-programs`. `allow` does not override the variable by which one component refuses."""
    if layout.settings.machine_programs == 'refuse':
        return {'machine-programs': 'refuse', 'machine-programs-remedy': hints.allowing_programs(layout)}
    return {} if variable in map(str.upper, os.environ) else {'machine-programs': 'allow'}


def node_flags(layout: Layout) -> dict[str, str]:
    """The flags of a node agent that follow from the settings alone."""
    settings = layout.settings
    mirrors: dict[str, list[str]] = {}
    for mirror in settings.registry_mirrors:
        registry, _, url = mirror.rpartition('=')
        mirrors.setdefault(registry or 'docker.io', []).append(url)
    lists = {
        'image-sources': settings.image_sources,
        'registry-mirrors': [f'{registry}={" ".join(urls)}' for registry, urls in mirrors.items()],
        'insecure-registries': settings.insecure_registries,
        'publish': settings.published,
        'node-mounts': settings.mounts,
    }
    flags = {name: ','.join(items) for name, items in lists.items() if items}
    flags |= {'sandbox': settings.sandbox, 'stand-in-writes': settings.stand_in_writes}
    flags['stand-in-files'] = settings.stand_in_files
    if settings.user_logins:
        flags['user-logins'] = ''
    flags |= _domain_flag(settings)
    if settings.is_private:
        flags |= {'pod-network': PRIVATE, 'cluster-cidr': settings.pod_range, 'service-cidr': settings.service_range}
        flags['loopback-block'] = str(layout.block)
    return flags | _devices_flag(settings)


def _further_flags(layout: Layout, role: Role, n: int) -> dict[str, str]:
    flags = layout.settings.flags_of(role, n)
    if layout.settings.pace != 'kubeling' and role in {'api', 'manager', 'node'}:
        flags['pace'] = layout.settings.pace
    return {flag: value.replace(OWN_ADDRESS, layout.node_address(n)) for flag, value in flags.items()}


def _linux_flags(layout: Layout, n: int) -> dict[str, str]:
    """The flags of node `n` that need Linux: static pods need inotify, and the others an address for each node."""
    if not IS_LINUX:
        return {}
    return {
        'pod-manifest-path': str(layout.manifests(n)),
        'healthz-listen': host_and_port((layout.node_address(n), layout.agent_port(HEALTHZ_PORT))),
        'cluster-dns': layout.cluster_dns,
        'dns-listen': host_and_port((layout.node_address(n), layout.agent_port(DNS_PORT))),
    }


def _kind_flags(layout: Layout, n: int) -> dict[str, str]:
    """The flags of node `n` for the settings that only `kctl kind` gives."""
    settings = layout.settings
    flags = {}
    if settings.is_kind and n == 1:
        flags['api-port'] = str(KIND_API_PORT)
    if settings.mounts_of(n):
        flags['node-mounts'] = ','.join(settings.mounts_of(n))
    if settings.registry_logins:
        flags['registry-login-file'] = str(layout.pki / LOGINS_FILE)
    return flags


def arguments(flags: Mapping[str, str]) -> tuple[str, ...]:
    """Flags as the words of a command line. A flag with an empty value is a switch."""
    return tuple(part for flag, value in flags.items() for part in (f'--{flag}', value) if part)


def _domain_flag(settings: ClusterSettings) -> dict[str, str]:
    return {'cluster-domain': settings.cluster_domain} if settings.cluster_domain != CLUSTER_DOMAIN else {}


def _devices_flag(settings: ClusterSettings) -> dict[str, str]:
    return {'devices': ','.join(settings.devices)} if settings.devices else {}


def advertised_address(layout: Layout, n: int) -> str:
    """HOST:PORT by which the cluster knows an API server. Pods with private addresses do not reach localhost."""
    host, port = layout.address('api', n)
    is_relayed = layout.settings.is_private and host == LOCALHOST
    return join_address(api_address(ip_ranges(layout.cluster_cidr)[0]) if is_relayed else host, port)


def _advertise_flag(layout: Layout, n: int) -> dict[str, str]:
    address = advertised_address(layout, n)
    return {'advertise': address} if address != host_and_port(layout.address('api', n)) else {}


def _private_flag(layout: Layout) -> dict[str, str]:
    return (
        {'private-ranges': f'{layout.settings.pod_range},{layout.settings.service_range}'}
        if layout.settings.is_private
        else {}
    )


def _listeners(layout: Layout) -> Iterator[tuple[str, int]]:
    """Where the components besides the node agents listen."""
    if layout.in_terminals:
        yield layout.common_api
    if layout.is_server:
        yield from ((LOCALHOST, port) for port in layout.ingress_ports)
    for component in all_components(layout):
        if component.role != 'node' and layout.listens(component.role):
            yield layout.address(component.role, component.number)
        if component.role == 'store':
            yield layout.store_http(component.number)


def _simulator_flags(lay: Layout, n: int) -> dict[str, str]:
    return {
        'kubeconfig': str(lay.pki / f'{SIMULATOR.name}.kubeconfig'),
        'nodes': str(lay.settings.simulated_nodes),
        'number': str(n),
        'gap-dir': str(lay.data / name_of('simulator', n)),
        'ip-families': ','.join(family.name for family in lay.settings.families),
        **({'taint': ''} if lay.settings.nodes else {}),
        **_devices_flag(lay.settings),
    }


def _node_leaf(lay: Layout, n: int) -> Leaf:
    """The certificate of a node. A private one is certified for the first address of every possible podCIDR."""
    name = lay.node_name(n)
    inside = [
        pod_address(pods, node, 1)
        for pods in (ip_ranges(lay.cluster_cidr) if lay.settings.is_private else ())
        for node in range(min(node_capacity(pods), CERTIFIED_NODES))
    ]
    return Leaf(name_of('node', n), NODE_USER + name, (NODES_GROUP,), (name, lay.address('node', n)[0], *inside))


def _api_names(lay: Layout) -> tuple[str, ...]:
    """The names and addresses for which the API servers are certified."""
    names = ('localhost', LOCALHOST, 'kubernetes', 'kubernetes.default', 'kubernetes.default.svc')
    cluster = (f'kubernetes.default.svc.{lay.settings.cluster_domain}', lay.kubernetes_service_ip)
    inside = [api_address(ip_ranges(lay.cluster_cidr)[0])] if lay.settings.is_private else []
    of_kind = (lay.node_name(1), *lay.settings.tls_sans) if lay.settings.is_kind else ()
    return (*names, *cluster, *inside, *of_kind)


def _open_authority(folder: Path, env: Env, **names: str) -> Authority:
    from kubeling.cluster.pki.certificates import Authority  # noqa: PLC0415 — a supervisor's forks would inherit `cryptography`

    return Authority(folder, env, **names)


class ClusterPlan:
    """Makes the certificates and kubeconfigs of a layout and the components' flags."""

    _keys: tuple[str, ...] = ('ca.crt', 'ca.key', f'{TOKEN_KEY}.key', SECRET_KEYS)
    """The files of `pki` that cannot be made again."""

    def __init__(self, layout: Layout, env: Env) -> None:
        self._layout = layout
        self._env = env
        self._ca = str(layout.pki / 'ca.crt')
        self._anew = False

    @cached_property
    def _pki(self) -> Path:
        """The directory of keys. Only a new cluster gets new ones, which would void Secrets and credentials."""
        lay = self._layout
        disk = self._env.disk
        lost = [name for name in self._keys if not (disk.exists(lay.pki / name) and disk.read(lay.pki / name))]
        if lost and disk.exists(lay.data / 'cluster.json'):
            raise ClusterError(
                f'{lay.pki} has lost {", ".join(lost)}; put the files back'
                f'{" or copy them from another server" if lay.has_peers else ""}, or {intact.RESTORE}.'
            )
        return lay.pki

    @property
    def _group(self) -> str:
        """The group of all certificates that this machine issues to itself, by which they can be revoked."""
        return SERVER_GROUP + self._layout.uid if isinstance(self._layout, MachineLayout) else ''

    @cached_property
    def _authority(self) -> Authority:
        return _open_authority(self._pki, self._env, group=self._group)

    @cached_property
    def _front_proxy(self) -> Authority:
        return _open_authority(
            self._pki, self._env, name='front-proxy-ca', common_name='front-proxy-ca', group=self._group
        )

    @cached_property
    def _store_authority(self) -> Authority:
        """The store's own authority. The cluster's signs users and nodes, which must not reach the store."""
        return _open_authority(self._pki, self._env, name='store-ca', common_name='store-ca', group=self._group)

    def prepare(self) -> None:
        """Write all files that the components will read."""
        for folder in ('logs', 'run'):
            self._env.disk.mkdir(self._layout.data / folder)
        for n in range(1, self._layout.settings.nodes + 1):
            self._env.disk.mkdir(self._layout.manifests(n))
        if not self._env.disk.exists(self._layout.data / 'cluster.json'):
            for n in range(1, self._layout.settings.stores + 1):
                intact.mark_new(self._layout, n, self._env)
        for authority, leaf in self._leaves():
            authority.ensure(leaf, anew=self._anew)
        self._authority.signing_key(TOKEN_KEY)
        self._authority.secret_keys(SECRET_KEYS)
        if self._layout.settings.registry_logins:
            self._env.disk.replace(self._pki / LOGINS_FILE, self._layout.settings.registry_logins.encode())
        self._write_kubeconfig(ADMIN, people=True)
        for leaf in self._clients():
            self._write_kubeconfig(leaf)

    def _clients(self) -> tuple[Leaf, ...]:
        """Components that are clients of the API."""
        simulator = (SIMULATOR,) if self._layout.simulators else ()
        nodes = (_node_leaf(self._layout, n) for n in range(1, self._layout.settings.nodes + 1))
        return MANAGER, SCHEDULER, INGRESS, *simulator, *nodes

    def _leaves(self) -> Iterator[tuple[Authority, Leaf]]:
        for leaf in (ADMIN, *self._clients(), KUBELET_CLIENT):
            yield self._authority, leaf
        for n in range(1, self._layout.settings.apis + 1):
            yield self._authority, self._api(n)
        yield self._front_proxy, FRONT_PROXY
        for leaf in (STORE_CLIENT, *(self._store(n) for n in range(1, self._layout.settings.stores + 1))):
            yield self._store_authority, leaf

    def certified(self) -> tuple[datetime, datetime]:
        """The period in which all certificates are good. Raises FileNotFoundError, ValueError."""
        periods = [authority.period(leaf) for authority, leaf in self._leaves()]
        return max(begin for begin, _ in periods), min(end for _, end in periods)

    def fresh(self) -> tuple[datetime, datetime]:
        """The period in which no certificate needs renewal. Raises FileNotFoundError, ValueError."""
        begin, end = self.certified()
        return begin, end - timedelta(days=RENEW_BEFORE_DAYS)

    def rotate(self, *, authorities: bool) -> None:
        """Replace all keys and certificates, with `authorities` also the signing ones. Processes reload them."""
        if authorities:
            self._authority = self._authority.rotate()
            self._front_proxy = self._front_proxy.rotate()
            self._store_authority = self._store_authority.rotate()
        self._authority.renew_signing_key(TOKEN_KEY)
        self._authority.renew_secret_keys(SECRET_KEYS)
        self.reissue()

    def reissue(self) -> None:
        """Give every component a new key and certificate."""
        self._anew = True
        try:
            self.prepare()
        finally:
            self._anew = False

    def forget_old(self) -> None:
        """Trust only the newest authority and token key. Everything that older ones signed becomes invalid."""
        self._authority = self._authority.forget()
        self._front_proxy = self._front_proxy.forget()
        self._store_authority = self._store_authority.forget()
        self._authority.forget_signing_keys(TOKEN_KEY)
        self.prepare()

    def store_identity(self) -> Identity:
        """How `kctl` itself speaks to the store's members. Raises BadCertificate."""
        return Identity(self._env, self._store_authority.ensure(STORE_CLIENT), (self._store_authority.file,))

    def components(self, machine: int | None = None) -> list[Component]:
        """The components to run: all, or those of one machine of a three-terminal cluster."""
        # One machine of several reports its shutdown, so that the others replace its pods at once. When the whole
        # cluster stops, no node is left to replace them.
        more = {} if machine is None else {'node': ('--shutdown-grace-period-s', f'{SHUTDOWN_GRACE_S:g}')}
        wanted = [c for c in all_components(self._layout) if machine in (None, c.number)]
        return [replace(c, flags=(*self._flags(c.role, c.number), *more.get(c.role, ()))) for c in wanted]

    def again(self, component: Component) -> Component:
        """A store member with the flags that this plan has for it. Any other component is returned unchanged."""
        if component.role != 'store':
            return component
        return replace(component, flags=self._flags('store', component.number))

    def _flags(self, role: Role, n: int) -> tuple[str, ...]:
        """The flags of one component. A flag that takes no value has an empty one."""
        match role:
            case 'store':
                flags = self._store_flags(n)
            case 'api':
                flags = self._api_flags(n)
            case 'manager':
                flags = self._manager_flags(n)
            case 'node':
                flags = self._node_flags(n)
            case 'simulator':
                flags = _simulator_flags(self._layout, n)
            case 'coordinator':
                flags = {'data-dir': str(self._layout.data)}
            case 'registry':
                flags = {'port': str(self._layout.address(role, n)[1]), 'image-dir': str(self._layout.data / 'images')}
        return arguments(flags | _further_flags(self._layout, role, n))

    def _store_flags(self, n: int) -> dict[str, str]:
        lay = self._layout
        certificate, key = self._store_authority.ensure(self._store(n))
        peers = (f'{member}={host_and_port(address)}' for member, address in self.members().items())
        replacement = {} if lay.member(n) == n else {'join': ''}
        return {
            'id': str(lay.member(n)),
            'data-dir': str(lay.store_data(n)),
            'listen': host_and_port(lay.address('store', n)),
            'peers': ','.join(peers),
            'http': host_and_port(lay.store_http(n)),
            'tls-cert': str(certificate),
            'tls-key': str(key),
            'tls-ca': str(self._store_authority.file),
            'root-common-names': STORE_CLIENT.user,
            'remedy': intact.remedy(lay, n),
            **replacement,
            **({'existing': ''} if intact.has_served(lay, n, self._env) else {}),
        }

    def members(self) -> dict[int, tuple[str, int]]:
        """The address of each member of the built-in store, by its Raft id."""
        lay = self._layout
        return {lay.member(n): lay.address('store', n) for n in range(1, lay.settings.stores + 1)}

    def store_credentials(self) -> tuple[Path, Path, Path]:
        """The files of the store's authority, and of its clients' certificate and key."""
        return self._store_authority.file, *self._store_authority.ensure(STORE_CLIENT)

    def store_url(self) -> str:
        """The storage URL of the built-in store."""
        members = map(host_and_port, self.members().values())
        credentials = dict(zip(('ca', 'cert', 'key'), self.store_credentials(), strict=True))
        return f'kstore://{",".join(members)}?{urlencode(credentials)}'

    def _storage_url(self) -> str:
        """The API servers' storage URL. Only `kctl` may initialise etcd: serving an emptied one would end every pod."""
        url = urlsplit(self._layout.settings.storage)
        if url.scheme == 'etcd':
            return url._replace(query=f'{url.query}&create=false'.lstrip('&')).geturl()
        return self._layout.settings.storage or self.store_url()

    def _api_flags(self, n: int) -> dict[str, str]:
        lay = self._layout
        certificate, key = self._authority.ensure(self._api(n))
        kubelet_certificate, kubelet_key = self._authority.ensure(KUBELET_CLIENT)
        return {
            'listen': host_and_port(lay.address('api', n)),
            'storage': self._storage_url(),
            'tls-cert': str(certificate),
            'tls-key': str(key),
            'client-ca': self._ca,
            'kubelet-client-cert': str(kubelet_certificate),
            'kubelet-client-key': str(kubelet_key),
            'kubelet-ca': self._ca,
            'service-account-signing-key-file': str(self._authority.signing_key(TOKEN_KEY)),
            'encryption-key-file': str(self._authority.secret_keys(SECRET_KEYS)),
            'requestheader-client-ca-file': str(self._front_proxy.file),
            'requestheader-allowed-names': FRONT_PROXY.user,
            'gap-dir': str(lay.data / name_of('api', n)),
            'history-dir': str(lay.data / name_of('api', n) / 'history'),
            'service-cidr': lay.service_cidr,
            'addons': '',
            'release-file': str(lay.release_file),
            **({'node-port-address': lay.address('node', 1)[0]} if IS_LINUX and lay.settings.nodes else {}),
            **_advertise_flag(lay, n),
            **_private_flag(lay),
            **_programs_flags(lay, 'KAPI_MACHINE_PROGRAMS'),
            **_sharing_flags(lay, n),
        }

    def _manager_flags(self, n: int) -> dict[str, str]:
        lay = self._layout
        return {
            'kubeconfig': str(lay.pki / f'{MANAGER.name}.kubeconfig'),
            'scheduler-kubeconfig': str(lay.pki / f'{SCHEDULER.name}.kubeconfig'),
            'ingress-kubeconfig': str(lay.pki / f'{INGRESS.name}.kubeconfig'),
            'identity': name_of('manager', n),
            'http': host_and_port(lay.address('manager', n)),
            'cluster-cidr': lay.cluster_cidr,
            'load-balancer-cidr': lay.cidr('load balancers'),
            'ingress-localhost-port': str(lay.ingress_ports[0]),
            'policy-dir': str(lay.policies),
            'gap-dir': str(lay.data / name_of('manager', n)),
            'cluster-dns': lay.cluster_dns,
            'cluster-signing-cert-file': self._ca,
            'cluster-signing-key-file': str(lay.pki / 'ca.key'),
            **_private_flag(lay),
            **_domain_flag(lay.settings),
            **({'controllers': '[]'} if 'controllers' in lay.settings.without else {}),
            **({'no-scheduler': ''} if 'scheduler' in lay.settings.without else {}),
        }

    def _node_flags(self, n: int) -> dict[str, str]:
        lay = self._layout
        name = name_of('node', n)
        certificate, key = self._node_pair(n)
        return {
            'name': lay.node_name(n),
            'kubeconfig': str(lay.pki / f'{name}.kubeconfig'),
            'data-dir': str(lay.data / name),
            'listen': host_and_port(lay.address('node', n)),
            'tls-cert': str(certificate),
            'tls-key': str(key),
            'client-ca': self._ca,
            'authorization-mode': 'Webhook',
            **({'components-dir': str(lay.runs(n))} if lay.settings.has_component_pods else {}),
            **_linux_flags(lay, n),
            **node_flags(lay),
            **_kind_flags(lay, n),
            **_programs_flags(lay, 'KNODE_MACHINE_PROGRAMS'),
            'reserved-addresses': ','.join(dict.fromkeys(map(host_and_port, _listeners(lay)))),
            'image-dir': str(lay.data / 'images'),
            **({'registry-port': str(lay.address('registry', 1)[1])} if lay.settings.registry else {}),
            **({'registry-names': str(lay.data.parent / NAMES_FOLDER)} if lay.settings.node_names else {}),
            'volume-dir': str(lay.volumes),
            'url-file': str(lay.url_file),
            'policy-dir': str(lay.policies),
        }

    def _node_pair(self, n: int) -> tuple[Path, Path]:
        return self._authority.ensure(_node_leaf(self._layout, n))

    def _api(self, n: int) -> Leaf:
        return Leaf(name_of('api', n), 'kube-apiserver', serves=_api_names(self._layout))

    def _store(self, n: int) -> Leaf:
        return Leaf(name_of('store', n), name_of('store', n), serves=('localhost', self._layout.address('store', n)[0]))

    def _admin_urls(self) -> list[str]:
        return self._layout.user_urls()

    def personal_kubeconfig(self, user: str) -> bytes:
        """An administrator's kubeconfig, with a new certificate that is not tied to any server."""
        authority = _open_authority(self._pki, self._env)
        pair = authority.issue(Leaf(user, user, (SYSTEM_MASTERS,)))
        return kubeconfig(self._public_urls(), authority.certificate_pem, *pair, user, name=self._layout.context)

    def _public_urls(self) -> list[str]:
        return self._admin_urls()

    def _write_kubeconfig(self, leaf: Leaf, *, people: bool = False) -> None:
        lay = self._layout
        disk = self._env.disk
        certificate, key = self._authority.ensure(leaf, anew=self._anew)
        text = kubeconfig(
            self._admin_urls() if people else lay.api_urls(),
            self._authority.certificate_pem,
            disk.read(certificate),
            disk.read(key),
            leaf.user,
            name=lay.context,
            first_alone=lay.api_urls()[0] if people and lay.in_terminals else '',
            common=lay.api_urls()[-1] if lay.in_terminals else '',
            # Without them, a user's next command would act in the namespace `default`.
            namespaces=namespaces_in(lay.kubeconfig, self._env) if people else None,
        )
        path = lay.kubeconfig if people else lay.pki / f'{leaf.name}.kubeconfig'
        if people or not disk.exists(path) or disk.read(path) != text:  # a write waits for the disk twice
            disk.replace(path, text)
