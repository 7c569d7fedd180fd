"""The certificates and flags of one machine: those of a local cluster, with the addresses from the roster."""

import os
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from kclient.api import Client
from kclient.kubeconfig import load
from kcore import __version__
from kcore.contracts import revocation
from kcore.contracts.machines import UID_LABEL
from kcore.contracts.nat64 import in_family
from kcore.env import Env
from knode.agent.join import Credentials
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import keys, registry
from kubeling.cluster.machines.roster import Roster, Server
from kubeling.cluster.pki.credentials import Leaf
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import HEALTHZ_PORT, LOCALHOST, Layout, MachineLayout, host_and_port
from kubeling.cluster.settings.sandbox import has_sandbox


def entry(layout: MachineLayout) -> Server:
    """A server's line of the roster."""
    return Server(
        uid=layout.uid,
        ip=layout.ip,
        member=layout.member(1) if layout.settings.stores else 0,
        version=__version__,
        registry_port=layout.address('registry', 1)[1] if layout.settings.registry else 0,
    )


def credentials(layout: MachineLayout, env: Env) -> Credentials:
    """An agent's credentials."""
    return Credentials(env, layout.data, layout.machine, layout.ip)


def api_client(layout: MachineLayout, env: Env) -> Client:
    """An API client: an administrator's on a server, and the node's on an agent."""
    return Client(load(layout.kubeconfig, env), env, user_agent=f'kctl/{layout.machine}')


def load_machine(data: Path, env: Env) -> MachineLayout:
    """The saved layout of a machine's directory. Raises ClusterError."""
    layout = Layout.load(data, env)
    if layout is None:
        raise ClusterError(f'neither `kctl server` nor `kctl agent` has run in {data}; name its --data-dir.')
    if not isinstance(layout, MachineLayout):
        raise ClusterError(f'{data} belongs to `kctl cluster up`, and this command is for machines of `kctl server`.')
    return layout


def require_server(layout: Layout) -> None:
    if not layout.is_server:
        raise ClusterError(f'{layout.node_name(1)} is an agent; run this command on a server.')


def plan_of(layout: Layout, env: Env) -> ClusterPlan:
    if not layout.has_peers:
        return ClusterPlan(layout, env)
    return (ServerPlan if layout.is_server else AgentPlan)(layout, env)


class _MachinePlan(ClusterPlan):
    _layout: MachineLayout

    def _node_flags(self, n: int) -> dict[str, str]:
        lay = self._layout
        flags = super()._node_flags(n) | {
            'healthz-listen': host_and_port((LOCALHOST, lay.agent_port(HEALTHZ_PORT))),
            'api-balancer': host_and_port(lay.address('coordinator', 1)),
            'take-over': '',
            'labels': f'{lay.settings.labels},{UID_LABEL}={lay.uid}',
        }
        taints = lay.node_taints
        if taints:
            flags['register-with-taints'] = ','.join(taints)
        if lay.settings.disable_agent:
            flags['pods'] = '0'
        if lay.settings.network:
            flags['machine-network'] = lay.settings.network
        # A pod that listened on 0.0.0.0 of the machine would answer for the pods of other machines.
        if not lay.settings.is_private and 'KNODE_POD_NETWORK' not in os.environ and has_sandbox(lay.settings):
            flags['pod-network'] = 'own'
        return flags | registry.node_flags(lay, Roster.load(lay, self._env))


class AgentPlan(_MachinePlan):
    """The plan of an agent, which has no authority and requests its certificates from the cluster."""

    def prepare(self) -> None:
        lay = self._layout
        for folder in (lay.data / 'logs', lay.data / 'run', lay.manifests(1)):
            self._env.disk.mkdir(folder)
        credentials(lay, self._env).write_kubeconfig(lay.api_urls())

    def _node_pair(self, n: int) -> tuple[Path, Path]:
        return credentials(self._layout, self._env).pair('serving')

    def _node_flags(self, n: int) -> dict[str, str]:
        return super()._node_flags(n) | {'kubeconfig': str(self._layout.kubeconfig)}


class ServerPlan(_MachinePlan):
    _keys = tuple(name for name in keys.FILES if not name.endswith('-bridge.crt'))

    @cached_property
    def _roster(self) -> Roster:
        roster = Roster.load(self._layout, self._env)
        roster.servers[self._layout.machine] = entry(self._layout)
        return roster

    def members(self) -> dict[int, tuple[str, int]]:
        return {server.member: self._roster.store(server) for server in self._roster.servers.values()}

    def _admin_urls(self) -> list[str]:
        return [self._layout.api_urls()[-1], *self._roster.urls()]

    def _public_urls(self) -> list[str]:
        return self._roster.urls()

    def _store_flags(self, n: int) -> dict[str, str]:
        flags = super()._store_flags(n) | {'cluster': self._roster.cluster}
        flags['revoked-key'] = revocation.KEY
        if len(self.members()) == 1:
            del flags['join']
        return flags

    def store_url(self) -> str:
        return f'{super().store_url()}&discover=true&cluster={self._roster.cluster}'

    def _api_flags(self, n: int) -> dict[str, str]:
        return super()._api_flags(n) | {'keep-stored-templates': ''}

    def _manager_flags(self, n: int) -> dict[str, str]:
        return super()._manager_flags(n) | {'identity': self._layout.machine}

    def _api(self, n: int) -> Leaf:
        lay = self._layout
        leaf = super()._api(n)
        endpoints = dict.fromkeys((lay.ip, in_family(lay.settings.families[0], lay.ip)))
        return replace(leaf, serves=(*leaf.serves, lay.machine, *endpoints, *lay.settings.tls_sans))
