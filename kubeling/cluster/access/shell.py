"""Runs a command in the network of a private node, with the cluster's DNS, the user's id and the user's files."""

import asyncio
import contextlib
import os
import sys
import tempfile
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import NoReturn

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore import goyaml, nsswitch
from kcore.env import Env
from kcore.ip import join_address
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import name_of, namespace_of
from knode.network.netns.networks import PodNetworks
from knode.node.errors import NetworkError
from knode.node.linux import host, kernel, userns
from knode.node.naming import pod_networks_name
from kubeling.cluster.access import user_kubeconfig
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import SHELL_VARIABLE, Layout
from kubeling.cluster.settings.sandbox import is_traced

RESOLV_CONF = Path('/etc/resolv.conf')
NSSWITCH_CONF = Path('/etc/nsswitch.conf')
DIRECT_SERVICES_MAX = 500
"""The most Services whose short names bypass a proxy. Linux limits a variable to 128 KiB."""


def run(layout: Layout, node: str | None, execute: Callable[[Mapping[str, str]], NoReturn], env: Env) -> int:
    """Call `execute` with a program's environment, in the network of a node, by default the first.

    The process must have one thread. With traced pods that happens in a child, whose exit code is returned.
    Raises ClusterError.
    """
    names = [layout.node_name(n) for n in range(1, layout.settings.nodes + 1)]
    if not layout.settings.is_private:
        raise ClusterError(
            f'this machine reaches the pods and Services of {layout.data} directly. '
            '`kctl shell` is for a cluster with private addresses.'
        )
    if not names or node not in (None, *names):
        raise ClusterError(f'the nodes of this machine are: {", ".join(names) or "none"}.')
    if not supervisors.of(layout, env):
        start = f'kctl {layout.command}' if layout.has_peers else hints.cluster(layout, 'up')
        raise ClusterError(f'the cluster in {layout.data} does not run; `{start}` starts it.')
    uid = os.geteuid()
    gid = os.getegid()
    owner = layout.data.stat().st_uid
    if owner != uid:
        raise ClusterError(f'{layout.data} belongs to user {owner}; run this command as that user.')
    node = node or names[0]
    files = _resolver_files(layout, env)
    begin = partial(execute, _environment(layout, os.environ, env))
    try:
        if is_traced(layout):
            from kubeling.cluster.access import traced_shell  # noqa: PLC0415 — slow to import

            return traced_shell.run(layout, names.index(node) + 1, files, begin, env)
        user, network = asyncio.run(_namespaces(layout, node, env))
        if user is not None:
            kernel.join(user, kernel.CLONE_NEWUSER)
        kernel.join(network, kernel.CLONE_NEWNET)
        _cover(layout, files)
        if user is not None:
            _show_own_ids(uid, gid)
    except (NetworkError, OSError) as e:
        raise ClusterError(f'cannot enter the network of {node}: {e}.') from e
    return begin()


async def _namespaces(layout: Layout, node: str, env: Env) -> tuple[int | None, int]:
    """Descriptors of the cluster's user namespace, which root's cluster lacks, and of the node's network."""
    with contextlib.closing(
        PodNetworks(env, pod_networks_name(layout.api_urls()), userns.best_user_id_mode())
    ) as networks:
        await networks.prepare()
        network = await networks.node_namespace(node)
        user = networks.user_namespace()
        return None if user is None else os.dup(user), network


def _resolver_files(layout: Layout, env: Env) -> dict[Path, bytes]:
    """The files that lead to the cluster's DNS. systemd-resolved and mDNS must not be asked first."""
    files = {RESOLV_CONF: f'nameserver {layout.cluster_dns}\nsearch {_search(layout)}\noptions ndots:5\n'.encode()}
    if env.disk.exists(NSSWITCH_CONF):
        files[NSSWITCH_CONF] = nsswitch.files_and_dns(env.disk.read(NSSWITCH_CONF).decode(errors='replace')).encode()
    return files


def _cover(layout: Layout, files: Mapping[Path, bytes]) -> None:
    """Cover files of the machine, in a new mount namespace."""
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('', '/', flags=kernel.MS_REC | kernel.MS_SLAVE)
    for path, content in files.items():
        with tempfile.NamedTemporaryFile(dir=layout.data / 'run', buffering=0) as file:
            file.write(content)
            os.fchmod(file.fileno(), 0o644)
            kernel.mount(file.name, str(path), flags=kernel.MS_BIND)


def _show_own_ids(uid: int, gid: int) -> None:
    """Enter a nested user namespace with the user's usual ids and no capabilities.

    In the cluster's own namespace the user is root.
    """
    kernel.unshare(kernel.CLONE_NEWUSER)
    for name, text in (('setgroups', 'deny'), ('uid_map', f'{uid} 0 1'), ('gid_map', f'{gid} 0 1')):
        host.write_file(f'/proc/self/{name}', text)


def _environment(layout: Layout, outside: Mapping[str, str], env: Env) -> dict[str, str]:
    """The environment of a program inside `kctl shell`.

    With LOCALDOMAIN, glibc does not ask nscd (source: nscd/nscd_getai.c).
    """
    found = {**outside, SHELL_VARIABLE: layout.context, 'LOCALDOMAIN': _search(layout)}
    if layout.is_server:
        found['KUBECONFIG'] = str(_kubeconfig(layout, env))
    if any(name.lower() in ('http_proxy', 'https_proxy', 'all_proxy') for name in outside):
        direct = (
            outside.get('no_proxy') or outside.get('NO_PROXY'),
            layout.settings.pod_range,
            layout.settings.service_range,
            '.svc',
            f'.{layout.settings.cluster_domain}',
            *_short_names(layout, env),
        )
        found['no_proxy'] = found['NO_PROXY'] = ','.join(filter(None, direct))
    return found


def _short_names(layout: Layout, env: Env) -> list[str]:
    """The names of the present Services that no suffix in NO_PROXY can match, such as `web` and `web.shop`."""
    try:
        with contextlib.closing(Http(load(layout.kubeconfig, env), ())) as http:
            services = http.get(SERVICES.path(), {'limit': DIRECT_SERVICES_MAX})['items']
    except (ClientError, Unreachable) as e:
        print(f'kubeling: the short names of Services will go to your proxy: {e}', file=sys.stderr)
        return []
    bare = [name_of(service) for service in services if namespace_of(service) == 'default']
    return [*bare, *(f'{name_of(service)}.{namespace_of(service)}' for service in services)]


def _search(layout: Layout) -> str:
    domain = layout.settings.cluster_domain
    return f'default.svc.{domain} svc.{domain} {domain}'


def _kubeconfig(layout: Layout, env: Env) -> Path:
    """Write a kubeconfig with the address of the Service `kubernetes`: the machine's localhost is out of reach."""
    entries = user_kubeconfig.entries(layout, env)
    path = layout.data / 'run' / 'shell.kubeconfig'
    for entry in entries['clusters']:
        entry['cluster'] |= {'server': f'https://{join_address(layout.kubernetes_service_ip, 443)}', 'extensions': []}
    document = {'apiVersion': 'v1', 'kind': 'Config', 'current-context': layout.context, **entries}
    env.disk.replace(path, goyaml.dump(document, sort_keys=False).encode())
    return path
