"""Shares the cluster's own registry between machines.

The registry listens only on localhost. The agent of its machine serves its files to other nodes, with the two routes
of the OCI distribution API that a pull needs. `knode.server.access` admits them by their certificates.
"""

from dataclasses import dataclass
from pathlib import Path

import aiohttp
from aiohttp import web
from yarl import URL

from kclient.errors import ConfigError
from kclient.kubeconfig import load
from kcore.contracts.registry import PULL_PREFIX
from kcore.env import Env
from knode.images.reference import NAME_CHARS_MAX, REPOSITORY, TAG
from knode.images.registry.client import RegistrySession
from knode.images.registry.hosted import Files, names_of
from knode.images.registry.hosts import Endpoint, Hosts
from knode.images.registry.manifests import DIGEST
from knode.node.errors import ImageError


def routes(files: Files) -> list[web.RouteDef]:
    """The routes by which other nodes pull."""

    async def send(request: web.Request) -> web.StreamResponse:
        asked = request.match_info
        digest = _digest(files, asked['name'], asked['kind'], asked['target'])
        if not digest:
            error = {'code': 'UNKNOWN', 'message': "the cluster's registry lacks it; push it first"}
            return web.json_response({'errors': [error]}, status=404)
        return web.FileResponse(files.blob(digest), headers={'Docker-Content-Digest': digest})

    return [web.get(PULL_PREFIX + '{name:.+}/{kind:manifests|blobs}/{target}', send)]


def _digest(files: Files, name: str, kind: str, target: str) -> str:
    """The digest of a repository's manifest or blob; empty if there is none. The texts come from a request."""
    if len(name) > NAME_CHARS_MAX or not REPOSITORY.fullmatch(name):
        return ''
    if kind == 'manifests':
        return files.digest(name, target) if DIGEST.fullmatch(target) or TAG.fullmatch(target) else ''
    return target if DIGEST.fullmatch(target) and files.disk.exists(files.link(name, target)) else ''


@dataclass(frozen=True, slots=True)
class RemoteRegistry:
    """The cluster's own registry, for a node on another machine."""

    agent: str
    """HOST:PORT of the agent on the registry's machine."""
    port: int
    """The registry's port on that machine's localhost, which image names have."""
    kubeconfig: Path

    @property
    def hosts(self) -> frozenset[str]:
        return names_of([self.port])

    def session(self, env: Env, http: aiohttp.ClientSession) -> RegistrySession:
        """What a pull needs to reach that agent, with the node's present certificate. Raises ImageError."""
        try:
            tls = load(self.kubeconfig, env).ssl_context()
        except ConfigError as e:
            raise ImageError(f"the node has no credentials for the cluster's registry: {e}") from e
        return RegistrySession(env, _OneAgent(agent=self.agent), http, cluster_tls=tls)


@dataclass(frozen=True, slots=True)
class _OneAgent(Hosts):
    """Leads every name to an agent, and never to the port of this machine that the name has."""

    agent: str = ''

    def endpoints(self, host: str) -> tuple[Endpoint, ...]:
        return (Endpoint(URL(f'https://{self.agent}'), self.agent, host),)
