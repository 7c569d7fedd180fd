"""An etcd as `kctl` sees it: its URL, the checks before a start, and its status."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qsl, urlencode, urlsplit

from kapi.storage.base import StorageError
from kapi.storage.etcd import settings
from kapi.storage.etcd.driver import EtcdStorage
from kapi.storage.etcd.members import EtcdMembers
from kcore.columns import aligned
from kcore.env import Env
from kcore.network.tls import BadCertificate
from kubeling.cluster.errors import ClusterError

SCHEME = 'etcd://'
NO_COMPACTION = 'this cluster does not compact etcd, so give etcd --auto-compaction-retention'


def normalized(url: str, flag: str = '--storage') -> str:
    """The etcd URL with absolute paths, so that it is valid in any directory. Raises ClusterError."""
    if not url.startswith(SCHEME):
        raise ClusterError(f'{flag} must begin with {SCHEME}.')
    try:
        parts = urlsplit(url)
        settings.parse(parts)
    except ValueError as e:
        raise ClusterError(f'{flag}: {e}.') from None
    query = {k: os.path.abspath(os.path.expanduser(v)) if k in settings.FILES else v for k, v in parse_qsl(parts.query)}
    return parts._replace(query=urlencode(query, safe='/')).geturl()


def shown(url: str) -> str:
    return url.partition('?')[0] or 'the built-in store'


@contextlib.asynccontextmanager
async def connected(url: str, env: Env) -> AsyncIterator[EtcdStorage]:
    """Connect to the etcd, and yield its storage driver with the state loaded. Writes nothing. Raises ClusterError."""
    try:
        async with contextlib.AsyncExitStack() as stack:
            etcd = EtcdStorage(urlsplit(url), env)
            stack.push_async_callback(etcd.close)
            await etcd.keyspace.load()
            yield etcd
    except (StorageError, BadCertificate) as e:
        raise ClusterError(f'{e}.') from e


def check(url: str, env: Env, *, new: bool) -> None:
    """Check the etcd prefix: a new cluster needs an unused one, and an existing cluster its own.

    Raises ClusterError.
    """

    async def ask() -> None:
        async with connected(url, env) as etcd:
            if new and await etcd.keyspace.objects():
                raise occupied(url)
            if not new and etcd.keyspace.state is None:
                raise ClusterError(
                    f'{shown(url)} does not have the objects of this cluster; check the prefix, or restore etcd.'
                )
            await etcd.start()
            if new and not await etcd.compacts():
                print(f'! {NO_COMPACTION}', flush=True)

    with ThreadPoolExecutor(1) as thread:  # some callers run in an event loop
        thread.submit(asyncio.run, ask()).result()


def occupied(url: str) -> ClusterError:
    return ClusterError(f'{shown(url)} has the objects of another cluster; use another prefix: etcd://HOSTS/PREFIX.')


async def describe(url: str, env: Env) -> str:
    """A table of the members, and a line about the cluster's keys."""
    async with contextlib.aclosing(EtcdMembers(urlsplit(url), env)) as asked:
        members = await asked.reports()
    rows = [
        (m['address'], 'unknown', '', '', m['error'])
        if 'error' in m
        else (m['address'], m['role'], m['version'], f'{m["db_used_bytes"] / 1e6:.1f} MB', ', '.join(m['alarms']))
        for m in members
    ]
    table = aligned([('ETCD', 'ROLE', 'VERSION', 'DATA', 'PROBLEMS'), *rows])
    try:
        async with connected(url, env) as etcd:
            compaction = 'this cluster compacts etcd' if await etcd.compacts() else NO_COMPACTION
            return f'{table}\n{await etcd.keyspace.objects()} objects under {etcd.settings.prefix}; {compaction}'
    except ClusterError as e:
        return f'{table}\n! {e}'
