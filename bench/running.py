"""A store that the user runs, as the target of `watch`.

The benchmark writes one key there, under a fresh prefix and with a lease. Revoking the lease removes the key, and
refuses any put that is still under way. After SIGKILL the lease expires.
"""

import asyncio
import contextlib
import math
import socket
import sys
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from bench.common import STORE_ERRORS, CannotRun, Side, Target
from bench.drivers import PREFIX, Driver, Endpoints, etcd_leads
from kcore.network.tls import ClientTls
from tests.lab import guard

ANSWER_S = 5.0
LEASE_MARGIN_S = 300
"""How much longer than its measurement a lease lasts, for the start of the watchers and for their backlog."""
PROTOCOLS = {'kubeling': "Kubeling's own protocol", 'etcd': "etcd's protocol"}


def side(endpoints: Endpoints, kind: str, tls: ClientTls) -> Side:
    """The running store. Raises CannotRun unless every endpoint answers."""
    target = Target(kind, endpoints, [], Path(), tls)
    for endpoint in endpoints:
        _greet(replace(target, endpoints=[endpoint]))
    if kind == 'etcd':  # its driver would wait for a leader among the endpoints, which may be only some members
        leaders = [one for one in endpoints if asyncio.run(etcd_leads(one, tls))]
        target = replace(target, endpoints=(leaders or endpoints)[:1])
    return Side('running', kind, lambda: contextlib.nullcontext(target))


def _greet(target: Target) -> None:
    """Read from one endpoint. Raises CannotRun, with the likely remedy."""
    [(host, port)] = target.endpoints
    try:
        asyncio.run(asyncio.wait_for(_connect(host, port), ANSWER_S))
    except OSError as error:
        why = 'the name is unknown' if isinstance(error, socket.gaierror) else 'nothing listens there'
        raise CannotRun(f'cannot connect to {host}:{port}: {why}') from error
    try:
        _ask(target, lambda driver: driver.get(PREFIX))
    except STORE_ERRORS as error:
        hints = ['For an etcd, add --protocol etcd.'] if target.kind != 'etcd' else []
        if target.tls is None:
            hints.append('For a store with TLS, add --tls-cert, --tls-key and --tls-ca.')
        else:
            hints.append('Check that the --tls-* files are those of this store.')
        problem = f'{host}:{port} does not serve a read in {PROTOCOLS[target.kind]}: {_reason(error)}'
        raise CannotRun('\n'.join([problem, *hints])) from error


async def _connect(host: str, port: int) -> None:
    _, writer = await asyncio.open_connection(host, port)
    writer.close()


@contextlib.contextmanager
def leased(target: Target, seconds: float) -> Iterator[int]:
    """A lease for the key of a measurement of about `seconds`. It is revoked at the end. Raises CannotRun."""
    ttl_s = math.ceil(seconds) + LEASE_MARGIN_S
    try:
        lease = _ask(target, lambda driver: driver.grant(ttl_s))
    except STORE_ERRORS as error:
        raise CannotRun(f'the store grants no lease: {_reason(error)}') from error

    def revoke() -> None:
        try:
            _ask(target, lambda driver: driver.revoke(lease))
        except STORE_ERRORS as error:
            print(f'bench: the key under {PREFIX.decode()} was not removed: {_reason(error)}', file=sys.stderr)
            print(f'bench: it expires within {math.ceil(ttl_s / 60)} minutes', file=sys.stderr)

    with guard.on_stop(revoke):
        try:
            yield lease
        finally:
            revoke()


def _ask[T](target: Target, request: Callable[[Driver], Awaitable[T]]) -> T:
    """Make one request on a new connection. It has its own thread, since a signal may have interrupted a loop."""

    async def ask() -> T:
        async with asyncio.timeout(ANSWER_S), contextlib.AsyncExitStack() as stack:
            driver = await target.open()
            stack.push_async_callback(driver.close)
            return await request(driver)

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, ask()).result()


def _reason(error: Exception) -> str:
    return str(error) or f'no answer within {ANSWER_S:g} s'
