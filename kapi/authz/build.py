"""Builds the chain of authorizers from the flags or from an AuthorizationConfiguration, and reloads that file.

Source: pkg/kubeapiserver/authorizer/reload.go.
"""

from functools import partial
from typing import NoReturn

from kapi.authn.remote import RemoteClient, from_kubeconfig
from kapi.authz import configuration
from kapi.authz.components import ComponentProbes, Components
from kapi.authz.configuration import Entries
from kapi.authz.fixed import AlwaysAllow, AlwaysDeny, Masters
from kapi.authz.node import NodeAuthorizer
from kapi.authz.rbac import Rbac
from kapi.authz.simulator import SimulatorReads
from kapi.authz.union import Authorizer, Authorizers
from kapi.authz.webhook import WebhookAuthorizer
from kapi.config import ApiConfig
from kapi.configfile import ConfigFile
from kapi.storage.cache import Cache
from kcore.bad_setting import BadSetting
from kcore.contracts.pace import KUBERNETES_PACE
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.network.proxy_choice import ProxyChoice

RETIRED_S = 300.0
"""How long the webhook clients of a replaced configuration stay open at least, for the requests that still use them."""


class Authorization:
    """Owns `chain`, whose members a reload replaces, and the clients of its webhooks."""

    def __init__(self, config: ApiConfig, env: Env, cache: Cache, gates: Gates, proxies: ProxyChoice) -> None:
        """Raises BadSetting."""
        self._env = env
        self._config = config
        self._gates = gates
        self._proxies = proxies
        self.rbac = Rbac(cache, aggregates=config.pace != KUBERNETES_PACE)
        nodes = NodeAuthorizer(cache, gates)
        self._built_in: dict[str, tuple[Authorizer, ...]] = {
            'AlwaysAllow': (AlwaysAllow(),),
            'AlwaysDeny': (AlwaysDeny(),),
            'Node': (nodes,),
            # The components' built-in permissions stand in for their roles, so an earlier webhook can deny them too.
            'RBAC': (Components(), self.rbac, ComponentProbes(), SimulatorReads(cache, nodes.graph)),
        }
        path = config.authorization_config
        parse = partial(configuration.parse, gates=gates)
        self._file = ConfigFile('authorization-config', path, env, parse) if path else None
        entries = self._file.value if self._file else configuration.from_flags(config)
        self._first_types = _types(entries)
        self._clients: list[RemoteClient] = []
        self._retired: list[tuple[float, RemoteClient]] = []
        self.chain = Authorizers(())
        self._install(entries)

    async def follow(self) -> NoReturn:
        """Reload the file whenever it changes."""
        assert self._file is not None, 'flags do not change'
        await self._file.follow(self._reload)

    async def close(self) -> None:
        for client in (*self._clients, *(client for _, client in self._retired)):
            await client.close()

    async def _reload(self, entries: Entries) -> None:
        missing = self._first_types - _types(entries)
        added = (_types(entries) - self._first_types) & {'Node', 'RBAC'}
        if missing or added:
            raise BadSetting(f'only a restart can add or remove the authorizer {min(missing | added)}')
        replaced = self._clients
        self._install(entries)
        now = self._env.clock.monotonic()
        self._retired += [(now + RETIRED_S, client) for client in replaced]
        while self._retired and self._retired[0][0] < now:
            await self._retired.pop(0)[1].close()

    def _install(self, entries: Entries) -> None:
        """Replace the whole chain. Raises BadSetting for an unusable kubeconfig, and then changes nothing."""
        authorizers: list[Authorizer] = [Masters()]
        clients = []
        for entry in entries:
            if entry.webhook is None:
                authorizers += self._built_in[entry.type]
                continue
            locate = self._config.mounted
            named = entry.webhook.connection_info.kube_config_file
            kubeconfig = self._config.authorization_webhook_config_file or locate(named)
            timeout_s = entry.webhook.timeout.total_seconds()
            clients.append(from_kubeconfig(kubeconfig, self._env, self._proxies, timeout_s, locate=locate))
            authorizers.append(WebhookAuthorizer(clients[-1], entry.webhook, self._env, self._gates))
        self.entries = entries
        self._clients = clients
        self.chain.authorizers = tuple(authorizers)


def _types(entries: Entries) -> set[str]:
    return {entry.type for entry in entries if entry.webhook is None}
