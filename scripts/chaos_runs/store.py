"""The store that `scripts/chaos` breaks: the members of a `LocalStore`, which it can also replace."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from kcore.env import Env
from kcore.ip import join_address
from kstore.client import StoreClient
from kstore.errors import NoSpace, Refused, StoreError
from kubeling.localstore.faulty import FaultyMembers
from kubeling.localstore.members import HEAL_S, POLL_S, Member, kill

END = b'/chaos-end'


class Cluster(FaultyMembers):
    is_compared = False
    """Whether it gets only the faults that any program can suffer, one at a time."""
    patience_s: float | None = None
    """How long a writer waits for one put before it sends the next."""

    def __init__(self, env: Env, directory: Path, stores: int, flags: Sequence[str]) -> None:
        super().__init__(env, directory, stores, flags)
        self.replaced = 0
        self._replacing = asyncio.Lock()

    def writer(self, number: int, deadline_s: float) -> StoreClient:
        return self.client(deadline_s)

    async def recover(self) -> int:
        """Start all members, and return the revision of a last write. Raises StoreError.

        The write is repeated while the disk is full, because a member notices free space only when it writes.
        """
        self.start(*self.members)
        async with self.client(HEAL_S) as client:
            for _ in range(int(HEAL_S / POLL_S)):
                with contextlib.suppress(NoSpace):
                    return (await client.put(END, b'')).revision
                await asyncio.sleep(POLL_S)
            return (await client.put(END, b'')).revision

    async def renew(self, member: Member) -> None:
        """Put a learner with a new id and an empty directory in the member's place, and start it."""
        kill(member)
        async with self._replacing:
            await self._confirm(lambda client: client.member_remove(member.id), 'is no member')
            member.id = 1 + max(m.id for m in self.members)
            member.damaged = False
            address = join_address(*member.address)
            await self._confirm(lambda client: client.member_add(member.id, address), 'a member already')
        self.replaced += 1
        self.start(member)

    async def promote(self, member: Member) -> None:
        await self._confirm(lambda client: client.member_promote(member.id), 'is no learner')

    async def _confirm(self, change: Callable[[StoreClient], Awaitable[None]], done_before: str) -> None:
        """Repeat a change of the membership. done_before: the refusal which means that an earlier try arrived."""
        async with asyncio.timeout(HEAL_S), self.client(5.0) as client:
            while True:
                try:
                    return await change(client)
                except StoreError as e:
                    if isinstance(e, Refused) and done_before in str(e):
                        return None
                await asyncio.sleep(POLL_S)
