"""What a test cluster has on this machine: a directory, credentials, one TLS port, and its components' settings."""

import base64
import hmac
import os
import secrets
import socket
from contextlib import ExitStack
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import orjson
from pydantic_core import ValidationError

from kapi.config import ApiConfig
from kcontrol.config import ControlConfig
from kcore.contracts.gaps import outer_collection
from kcore.contracts.pace import KUBERNETES_PACE, NAMESPACE
from kcore.contracts.private import CLUSTER_CIDRS, default_ranges
from kcore.contracts.simulation import NOWHERE, SIMULATOR_USER
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.env import Env
from kcore.env.net import BACKLOG
from kcore.ip import IPV6, Family, IPRange, families_of, ip_range, ip_ranges, join_address, join_ranges
from kcore.settings import Config, explain
from knode.agent import simulated_machine
from knode.node.config import NodeConfig
from kubeling.cluster import pull_cache
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import LOCALHOST, TEST_PORT_BASE, Layout
from kubeling.cluster.settings.model import IP_FAMILIES, PRIVATE, SETTINGS
from kubeling.cluster.settings.overrides import Overrides, override, with_programs
from kubeling.folders import test_folder
from kubeling.gaps import TEST_CLUSTERS
from kubeling.guard.addresses import launcher
from kubeling.guard.addresses.targets import Target
from kubeling.testing import dials
from kubeling.testing.authority import admin_key_pair, key_files
from kubeling.testing.errors import UsageError
from kubeling.testing.network import default_network
from kubeling.testing.shape import Shape

API = ('127.255.0.1', 6443)
"""The API server's address on the simulated network."""
ADMIN, TESTER = 'kubernetes-admin', 'kubeling:test'
"""The user of the code under test, and the user of the test's own helpers."""
MANAGER = 'system:kube-controller-manager'
SCHEDULER = 'system:kube-scheduler'
_RANGES = {'api': ('service_cidr',), 'manager': ('cluster_cidr', 'cluster_dns', 'load_balancer_cidr')}


def _asked_stand_ins() -> Overrides:
    """The settings of images that the environment gives, as it does to `kctl cluster up`. Raises UsageError."""
    found = {}
    for setting in (SETTINGS['image_sources'], SETTINGS['stand_in_files'], SETTINGS['machine_programs']):
        text = os.environ.get(setting.variable or '')
        if text:
            found[setting.name] = setting.parse(text) if setting.parse else text
    given = Overrides(found)
    try:
        given.validate()
    except ClusterError as e:
        raise UsageError(str(e)) from None
    return given


def _routed(*ranges: str) -> Target | None:
    """Those ranges of simulated pods and Services that could lead to another host."""
    try:
        networks = [network for text in ranges for network in ip_ranges(text, strict=False)]
    except ValueError:  # the component's settings refuse it, and say why
        return None
    routed = tuple(str(network) for network in networks if not (network.is_loopback or network.is_multicast))
    return Target(routed) if routed else None


@cache
def _free_ranges(families: tuple[Family, ...], *named: str) -> tuple[str, str]:
    """The ranges of simulated pods and Services. The guard closes them to the test, so they avoid what it may dial.

    They stay the same for a process, whose clusters share booted templates.
    named: the two ranges of the test's `settings`, each of which may be empty.
    """
    from kubeling.cluster.settings import reach  # noqa: PLC0415 — few simulated clusters have private addresses

    given = _routed(*filter(None, named))
    pods: dict[Family, IPRange] = {}
    services: dict[Family, IPRange] = {}
    reach.fill_ranges(families, pods, services, [*reach.networks(), *map(ip_range, given.ranges if given else ())])
    return join_ranges(pods.values()), join_ranges(services.values())


class Site:
    def __init__(self, shape: Shape, cleanup: ExitStack) -> None:
        self._shape = shape
        self._secret = secrets.token_bytes()
        self.folder = cleanup.enter_context(test_folder())
        self.authority = key_files()['ca.crt']
        self._pki = self.folder / 'pki'
        self._pki.mkdir()
        for name, content in {**key_files(), 'tokens': self._token_file()}.items():
            (self._pki / name).write_bytes(content)
        self._port = 0
        self.is_private = shape.pod_network == PRIVATE
        self.target: Target | None = None
        """The addresses that the machine would send to its router."""
        self._settings = self._of_processes(cleanup) if shape.pods == 'process' else self._of_simulation()
        self.socket = cleanup.enter_context(socket.create_server((LOCALHOST, self._port), backlog=BACKLOG))
        cleanup.enter_context(dials.watching(self.socket.getsockname()))
        self.url = f'https://{LOCALHOST}:{self.socket.getsockname()[1]}'

    def token(self, user: str) -> str:
        """A user's token.

        Certificates alone would not do: the simulated network has no TLS, and tokens outlast any `advance`.
        """
        return hmac.digest(self._secret, user.encode(), 'sha256').hex()

    def _token_file(self) -> bytes:
        groups = {ADMIN: 'system:masters', TESTER: 'system:masters', MANAGER: '', SCHEDULER: '', SIMULATOR_USER: ''}
        groups |= {NODE_USER + name: NODES_GROUP for name in self._shape.node_names}
        return ''.join(f'{self.token(user)},{user},,{group}\n' for user, group in groups.items()).encode()

    def write_kubeconfig(self, name: str, namespace: str, token: str) -> Path:
        server = {'server': self.url, 'certificate-authority-data': base64.b64encode(self.authority).decode()}
        context = {'cluster': 'test', 'user': 'test', 'namespace': namespace}
        user = {'token': token}
        if token == self.token(ADMIN):  # some clients take only a certificate, which the kubeconfig of kind has
            certificate, key = (base64.b64encode(pem).decode() for pem in admin_key_pair(ADMIN))
            user |= {'client-certificate-data': certificate, 'client-key-data': key}
        document = {
            'apiVersion': 'v1',
            'kind': 'Config',
            'current-context': 'kubeling-test',
            'clusters': [{'name': 'test', 'cluster': server}],
            'users': [{'name': 'test', 'user': user}],
            'contexts': [{'name': 'kubeling-test', 'context': context}],
        }
        Env.real().disk.replace(self.folder / name, orjson.dumps(document, option=orjson.OPT_INDENT_2), sync=False)
        return self.folder / name

    def api_config(self) -> ApiConfig:
        release = self._shape.kubernetes
        return self._config(
            ApiConfig,
            'api-1',
            token_auth_file=self._pki / 'tokens',
            kubernetes_version=release,
            gap_dir=self.folder / 'api-1',
            require_default_account=self.manager_config().wants('serviceaccount'),
        )

    def manager_config(self) -> ControlConfig:
        controllers = tuple(self._shape.controllers)
        # Without the delay, the objects of an `isolated` block do not reach into the next one.
        delay_s = NAMESPACE.seconds if self._shape.pace == KUBERNETES_PACE else 0
        return self._config(
            ControlConfig,
            'manager-1',
            controllers=controllers,
            namespace_deletion_delay_s=delay_s,
            gap_dir=self.folder / 'manager-1',
        )

    def node_config(self, name: str) -> NodeConfig:
        devices = {'devices': self._shape.devices} if self._shape.devices else {}
        return self._config(
            NodeConfig,
            name,
            refuse_stand_ins=TEST_CLUSTERS.policy.refuses_stand_ins,
            gap_collection=outer_collection(),
            pull_cache=pull_cache.directory() if self._shape.pods == 'process' else '',
            **devices,
        )

    def simulated_shape(self) -> Shape:
        """The options for a copy of this cluster with simulated pods.

        They keep the address ranges, which stored objects refer to.
        """
        settings = dict(self._shape.settings)
        for role, names in _RANGES.items():
            own = self._settings[f'{role}-1']
            settings[role] = {**{name: own[name] for name in names if name in own}, **settings.get(role, {})}
        return replace(self._shape, pods='simulated', settings=settings)

    def _config[C: Config](self, model: type[C], name: str, **more: Any) -> C:
        role = name.partition('-')[0]
        values: dict[str, Any] = self._settings[name] | more | {'pace': self._shape.pace}
        for given in (self._shape.settings.get(key, {}) for key in (role, name)):
            for key, value in given.items():
                values[key] = values.get(key, {}) | value if isinstance(value, dict) else value
        try:  # `model(...)` would read KAPI_* and the like, which are meant for other clusters
            return model.model_validate(values)
        except ValidationError as e:
            raise UsageError(f'settings of {role}: {"; ".join(explain(e))}') from None

    def _named_ranges(self) -> Overrides:
        """The ranges in the test's `settings`, which say the IP families and their order to all components."""
        named = {
            'pod_range': self._shape.settings.get('manager', {}).get('cluster_cidr'),
            'service_range': self._shape.settings.get('api', {}).get('service_cidr'),
        }
        return Overrides({name: str(text) for name, text in named.items() if text})

    def _of_simulation(self) -> dict[str, dict[str, Any]]:
        pki = self._pki
        unused = self.folder / 'kubeconfig'
        prefix = self._shape.simulated_prefix
        found: dict[str, dict[str, Any]] = {
            'api-1': {
                'listen': join_address(*API),
                'service_cidr': f'{prefix}96.0.0/16',
                'tls_cert': pki / 'api-1.crt',
                'tls_key': pki / 'api-1.key',
                'client_ca': pki / 'ca.crt',
                'service_account_signing_key_file': pki / 'sa.key',
                'addons': True,
            },
            'manager-1': {
                'kubeconfig': unused,
                'identity': 'manager-1',
                'cluster_cidr': f'{prefix}64.0.0/16',
                'load_balancer_cidr': f'{prefix}192.0.0/16',
                'cluster_signing_cert_file': pki / 'ca.crt',
                'cluster_signing_key_file': pki / 'ca.key',
            },
        }
        if prefix == NOWHERE:  # the endpoint of the Service `kubernetes`
            found['api-1']['advertise'] = join_address(f'{NOWHERE}255.0.1', API[1])
        ranges = self._named_ranges().values
        named = ranges.pod_range or ranges.service_range
        families = families_of(named) if named else IP_FAMILIES[self._shape.ip_family]
        pods = default_ranges(CLUSTER_CIDRS, families)
        if self._shape.pod_network == PRIVATE or IPV6 in families:
            pods, found['api-1']['service_cidr'] = _free_ranges(families, ranges.pod_range, ranges.service_range)
            found['manager-1']['cluster_cidr'] = pods
        for n, name in enumerate(self._shape.node_names, 1):
            own = {'name': name, 'kubeconfig': unused, 'data_dir': self.folder / name, 'cluster_cidr': pods}
            found[name] = {**simulated_machine.SETTINGS, **own, 'listen': f'{prefix}128.0.{n}:10250'}
        self.target = _routed(
            ranges.pod_range or found['manager-1']['cluster_cidr'],
            ranges.service_range or found['api-1']['service_cidr'],
        )
        return found

    def _of_processes(self, cleanup: ExitStack) -> dict[str, dict[str, Any]]:
        """Claims a block of loopback addresses, and takes the settings of `kctl cluster up`."""
        from kubeling.cluster.access.addresses import target_of  # noqa: PLC0415
        from kubeling.cluster.directory import claims  # noqa: PLC0415 — Linux only
        from kubeling.cluster.lifecycle import ports  # noqa: PLC0415 — Linux only
        from kubeling.cluster.plan import ClusterPlan  # noqa: PLC0415
        from kubeling.cluster.settings import network  # noqa: PLC0415 — Linux only

        if not claims.SOCKETS.exists():
            raise UsageError('pods="process" needs Linux')
        env = Env.real()
        nodes = self._shape.nodes
        given = override(managers=1, port_base=TEST_PORT_BASE) | _asked_stand_ins() | self._shape.overrides
        of_nodes = Overrides(self._shape.settings.get('node', {})).only('stand_in_files', 'stand_in_writes')
        given |= with_programs(given | of_nodes).only('machine_programs')
        if self._shape.ip_family != 'ipv4':
            given |= self._named_ranges()
        if self._shape.pod_network is None:
            given |= override(pod_network=default_network())
        layout = Layout(self.folder).changed(given | override(stores=1))  # the store runs in this process
        try:
            layout = network.chosen(layout, given)
            if self._shape.pod_network and not launcher.is_filtered():  # the default was tried out above
                network.require_namespaces(layout)
        except ClusterError as e:
            raise UsageError(str(e)) from None
        with claims.address_lock():
            layout = ports.choose(layout, env, movable=True)
            cleanup.enter_context(claims.held(layout, env))
        self._port = layout.address('api', 1)[1] if nodes else 0
        self.is_private = layout.settings.is_private
        self.target = target_of(layout)
        plan = ClusterPlan(layout, env)
        plan.prepare()
        models: dict[str, type[Config]] = {'api': ApiConfig, 'manager': ControlConfig, 'node': NodeConfig}
        return {
            c.name: models[c.role].load(c.flags, prog=c.name).model_dump(exclude_unset=True)
            for c in plan.components()
            if c.role in models
        }
