"""How the API server reaches node agents: HTTPS with its own client certificate, addresses from the Node object."""

import re
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Protocol

import aiohttp
import orjson
from yarl import URL

from kapi.errors import BadRequest, InternalError, quoted
from kapi.usage.figures import Unreachable
from kapi.usage.trends import PERIOD_S
from kcore.contracts.private import machine_address
from kcore.contracts.simulation import is_simulated
from kcore.env import Env
from kcore.ip import join_address, parse_ip
from kcore.logql.model import AGENT_PATH, SEARCH_S, Search
from kcore.meta.objects import Obj, get_path, name_of, status_of
from kcore.network import http
from kcore.network.tls import Identity

KUBELET_PORT = 10250
IDLE_S = 2 * PERIOD_S
"""An unused connection outlasts the pause between two samples of usage, so that these need no TLS handshake."""
SUMMARY_BYTES_MAX = 16 * 1024 * 1024
"""The size limit of a node's usage summary. A larger one counts as no answer."""
READ_BYTES_MAX = 256 << 10
SEARCH_BYTES_MAX = 64 << 20
SEARCH_SILENCE_S = 5.0
"""How long an agent may be silent during a log search. It sends a byte each second while it searches."""
_HOST_NAME = re.compile(r'[A-Za-z0-9._-]+')


class KubeletCredentials(Protocol):
    """The settings with the files by which a server calls node agents."""

    @property
    def kubelet_client_cert(self) -> Path | None: ...
    @property
    def kubelet_client_key(self) -> Path | None: ...
    @property
    def kubelet_ca(self) -> Path | None: ...
    @property
    def client_ca(self) -> Path: ...


class KubeletClient:
    """One connection pool to all nodes; opened at the first use. Only `kapi.waits` limits its connections."""

    def __init__(self, config: KubeletCredentials, env: Env) -> None:
        """Load the certificates for calls to agents. Raises BadCertificate."""
        pair = None
        if config.kubelet_client_cert is not None and config.kubelet_client_key is not None:
            pair = config.kubelet_client_cert, config.kubelet_client_key
        self._identity = Identity(env, pair, (config.kubelet_ca or config.client_ca,))
        self._pool = http.Pool(env, 0, idle_s=IDLE_S)

    @property
    def tls(self) -> ssl.SSLContext:
        """A TLS context with the current agents' CA and our current client certificate. Raises BadCertificate."""
        return self._identity.client()

    def request(self, method: str, url: str | URL, **options: Any) -> Any:
        """An aiohttp request context, with the certificates as they are now."""
        return self._pool.request(method, url, **{'ssl': self._identity.client(), **options})

    async def summary(self, node: Obj) -> Obj:
        """Fetch the usage summary of a node and its pods. Raises Unreachable."""
        try:
            url = f'{url_of(node)}/stats/summary'
            async with self.request('GET', url, params={'only_cpu_and_memory': 'true'}) as answer:
                body = await http.read_all(answer, SUMMARY_BYTES_MAX)
                answer.raise_for_status()
            found: Obj = orjson.loads(body)
        except (InternalError, aiohttp.ClientError, orjson.JSONDecodeError) as e:
            raise Unreachable(str(e)) from e
        return found

    async def read(self, node: Obj, path: str, params: Mapping[str, str]) -> bytes | None:
        """Fetch a short response from a node's agent; None if it refuses, or the node has no agent.

        Raises Unreachable.
        """
        if is_simulated(node):
            return None
        try:
            async with self.request('GET', url_of(node) + path, params=params) as answer:
                return await http.read_prefix(answer, READ_BYTES_MAX) if answer.status == 200 else None
        except (InternalError, aiohttp.ClientError) as e:
            raise Unreachable(str(e)) from e

    async def search_logs(self, node: Obj, search: Search) -> Obj:
        """Send a search to a node's log store, and return the response. Raises Unreachable."""
        timeout = aiohttp.ClientTimeout(total=2 * SEARCH_S, sock_connect=SEARCH_SILENCE_S, sock_read=SEARCH_SILENCE_S)
        try:
            url = url_of(node) + AGENT_PATH
            data = orjson.dumps(search)
            async with self.request('POST', url, data=data, timeout=timeout) as answer:
                body = await http.read_all(answer, SEARCH_BYTES_MAX)
            if answer.status != 200:
                raise Unreachable(f'status {answer.status}: {body[:200].decode(errors="replace").strip()}')
            found: Obj = orjson.loads(body)
        except TimeoutError as e:
            raise Unreachable('timed out') from e
        except aiohttp.ClientPayloadError as e:
            raise Unreachable(str(e) if isinstance(e, http.TooLarge) else 'the connection broke') from e
        except (InternalError, aiohttp.ClientError, orjson.JSONDecodeError) as e:
            raise Unreachable(http.failure_text(e)) from e
        return found

    async def close(self) -> None:
        await self._pool.close()


def has_real_kubelet(node: Obj) -> bool:
    """Whether upstream's kubelet runs a node. It lacks the routes that our agent adds, such as `/connect`."""
    version = get_path(node, 'status.nodeInfo.kubeletVersion')
    return bool(version) and '-kubeling.' not in version


def url_of(node: Obj) -> str:
    """`https://address:port` of a node's agent. Raises InternalError when the node does not say, BadRequest."""
    if is_simulated(node):
        name = name_of(node)
        raise BadRequest(f'node {name} is simulated: its pods have no processes, so no logs, exec, attach or ports')
    status = status_of(node)
    port = (((status.get('daemonEndpoints') or {}).get('kubeletEndpoint')) or {}).get('Port') or KUBELET_PORT
    addresses = {a['type']: a['address'] for a in status.get('addresses') or ()}
    address = machine_address(node)
    if address:
        addresses['InternalIP'] = address
    for kind in ('InternalIP', 'Hostname', 'ExternalIP'):
        if kind in addresses:
            return f'https://{join_address(checked_host(addresses[kind]), port)}'
    raise InternalError(f'no preferred addresses found; known addresses: {sorted(addresses)}')


def checked_host(address: str) -> str:
    """A node's address as the host of a URL. Raises InternalError unless it is an IP address or a name.

    A node may report any text. One with `/` or `#` would choose the path that this server then asks another node for.
    """
    if parse_ip(address) is None and not _HOST_NAME.fullmatch(address):
        raise InternalError(f'the address of the node is no IP address or host name: {quoted(address)}')
    return address
