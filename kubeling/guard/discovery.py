"""Finds the servers of the user's own cluster in the environment and in kubeconfigs. It contacts none of them."""

import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any

from kclient.incluster import ACCOUNT
from kclient.servers import EXTENSION
from kcore import goyaml
from kcore.ip import join_address
from kubeling.guard.own import (
    GUARD_VARIABLE,
    Endpoint,
    OwnCluster,
    content_of,
    default_kubeconfig,
    endpoint_of,
    is_on_this_machine,
    kubeconfig_files,
    server_lines,
)

API_NAMES = ('kubernetes', 'kubernetes.default', 'kubernetes.default.svc', 'kubernetes.default.svc.cluster.local')
"""The names under which a pod knows its API server."""
POD = 'the pod of this process'
_PROXY_VARIABLES = ('https_proxy', 'http_proxy', 'all_proxy')


def find_own_cluster(*environments: Mapping[str, str]) -> OwnCluster:
    """All servers that a client finds in one of these environments, or in the default kubeconfig."""
    found = [OwnCluster.from_json(one[GUARD_VARIABLE]) for one in environments if one.get(GUARD_VARIABLE)]
    for environment in environments:
        for path in dict.fromkeys([default_kubeconfig(environment), *kubeconfig_files(environment)]):
            servers, proxies = _servers_of(content_of(path))
            found.append(OwnCluster(dict.fromkeys(servers, path), frozenset([path] if servers else []), '', proxies))
        found.append(OwnCluster(dict.fromkeys(_servers_of_pod(environment), POD), frozenset()))
    own = merged(found)
    if all(is_on_this_machine(server.host) for server in own.servers):
        return own
    urls = (
        one.get(spelling, '') for one in environments for name in _PROXY_VARIABLES for spelling in (name, name.upper())
    )
    return own._replace(proxies=own.proxies | _endpoints(urls))


def _endpoints(urls: Iterable[object]) -> frozenset[Endpoint]:
    return frozenset(filter(None, (endpoint_of(str(url)) for url in urls if url)))


def merged(parts: Iterable[OwnCluster]) -> OwnCluster:
    servers: dict[Endpoint, str] = {}
    files: set[str] = set()
    proxies: set[Endpoint] = set()
    for part in parts:
        proxies |= part.proxies
        servers |= part.servers
        files |= part.files
    return OwnCluster(servers, frozenset(files), '', frozenset(proxies))


def without_servers(own: OwnCluster, exempt: Collection[Endpoint]) -> OwnCluster:
    """The cluster without some servers, and without the kubeconfigs that name only those."""
    servers = {server: source for server, source in own.servers.items() if server not in exempt}
    files = frozenset(path for path in own.files if not servers.keys().isdisjoint(servers_in(path)))
    return own._replace(servers=servers, files=files)


def servers_in(path: str) -> tuple[Endpoint, ...]:
    return _servers_of(content_of(path))[0]


@lru_cache(16)
def _servers_of(content: bytes) -> tuple[tuple[Endpoint, ...], frozenset[Endpoint]]:
    """The servers of a kubeconfig, and their proxies."""
    try:
        clusters = [entry['cluster'] for entry in goyaml.load(content)['clusters']]
        urls = [url for cluster in clusters for url in _urls_of(cluster)]
        proxies = _endpoints(cluster.get('proxy-url') for cluster in clusters)
    except (*goyaml.ERRORS, AttributeError, KeyError, TypeError):
        urls = server_lines(content)  # some client may be more lenient than we are
        proxies = frozenset()
    return tuple(filter(None, (endpoint_of(str(url)) for url in urls))), proxies


def _urls_of(cluster: Mapping[str, Any]) -> Iterator[str]:
    server = endpoint_of(str(cluster['server']))
    yield cluster['server']
    if server and is_on_this_machine(server.host) and cluster.get('proxy-url'):
        yield cluster['proxy-url']  # a tunnel, at whose other end the server has that local address
    if server and not is_on_this_machine(server.host) and cluster.get('tls-server-name'):
        yield join_address(cluster['tls-server-name'], server.port)
    for extension in cluster.get('extensions') or ():
        if extension['name'] == EXTENSION:
            yield from extension['extension']['servers']


def _servers_of_pod(environment: Mapping[str, str]) -> Iterator[Endpoint]:
    host = environment.get('KUBERNETES_SERVICE_HOST')
    port = environment.get('KUBERNETES_SERVICE_PORT', '')
    if host:
        yield from filter(None, [endpoint_of(join_address(host, int(port) if port.isdigit() else 443))])
    if host or os.path.exists(ACCOUNT / 'token'):
        yield from (Endpoint(name, 443) for name in API_NAMES)
