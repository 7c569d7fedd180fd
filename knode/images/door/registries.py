"""Talk to a registry as a node does: with its logins, proxies, retries and time limits. This imports aiohttp."""

from kcore.network.proxies import SOCKS_SCHEMES
from knode.images.registry.client import CONNECT_S, PULL_DENIED, SILENCE_S, USER_AGENT, RegistrySession, Repository
from knode.images.registry.download import CHUNK_BYTES, download
from knode.images.registry.proxies import proxy_of
from knode.images.registry.puller import DOWNLOADS_MAX
from knode.images.registry.resolver import Resolved, current_digest, resolve
from knode.images.registry.routes import add_routes

__all__ = [
    'CHUNK_BYTES',
    'CONNECT_S',
    'DOWNLOADS_MAX',
    'PULL_DENIED',
    'SILENCE_S',
    'SOCKS_SCHEMES',
    'USER_AGENT',
    'RegistrySession',
    'Repository',
    'Resolved',
    'add_routes',
    'current_digest',
    'download',
    'proxy_of',
    'resolve',
]
