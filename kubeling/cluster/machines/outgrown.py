"""Finds out that a server has started from a copy of its disk that is older than the votes of the other servers.

Its store member is then the only voter that it knows. It elects itself, and the store cannot stop it: a member with a
quorum overrules any peer (`kstore.member.histories`). It would serve old objects beside the real cluster.
"""

import asyncio
import contextlib

from kcore.backoff import Backoff
from kcore.env import Env
from kcore.ip import split_address
from kstore.errors import StoreError
from kubeling.cluster.machines.members import CONNECT_S, store_client
from kubeling.cluster.settings.layout import MachineLayout

FIRST_S, PERIOD_S = 0.1, 5.0
"""The first and the longest pause between two checks. The other members usually dial within a second of the start."""


async def voter_elsewhere(layout: MachineLayout, env: Env) -> str:
    """Wait until a peer that is at odds with this only voter turns out to vote too, and return its IP address.

    Returns an empty string once this server's member knows further voters.
    """
    backoff = Backoff(FIRST_S, PERIOD_S, env.rng)
    async with store_client(layout, [layout.address('store', 1)], env, CONNECT_S) as own:
        while True:
            with contextlib.suppress(StoreError):  # it starts
                status = await own.status()
                if len(status['voters']) > 1:
                    return ''
                for row in status['disputes'] if status['voters'] == [status['member']] else ():
                    address = split_address(row['address'])
                    if await _votes(layout, address, env):
                        return address[0]
            await asyncio.sleep(backoff.next())


async def _votes(layout: MachineLayout, address: tuple[str, int], env: Env) -> bool:
    with contextlib.suppress(StoreError):  # it is asked again
        async with store_client(layout, [address], env, CONNECT_S) as peer:
            status = await peer.status()
        return status['member'] in status['voters']
    return False
