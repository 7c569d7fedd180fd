"""The store that `scripts/chaos` breaks: members as processes, each with its proxies to the others."""

import asyncio
import contextlib
import json
import signal
import sys
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kcore import tasks
from kcore.env import Env, Process
from kstore.client import StoreClient
from kstore.errors import NoSpace, Refused, StoreError
from scripts.chaos_runs.links import Links
from scripts.chaos_runs.member import DISK_CHANGED, Controls
from tests.support.ports import free_ports

POLL_S = 0.05
HEAL_S = 120.0
"""Longest wait for something that must work again."""
LAST_WORDS_MAX = 700
"""How much of an ended member's log is reported."""
END = b'/chaos-end'


class Died(Exception):
    """A sound member ended by itself, so the others may wait for it for ever."""


@dataclass
class Member:
    place: int
    """The member's index among the addresses. A replacement has the same place and a new id."""
    id: int
    address: tuple[str, int]
    root: Path
    routes: dict[int, int] = field(default_factory=dict)
    """The port of each other member → the proxy that leads there."""
    process: Process | None = None
    damaged: bool = False
    """Whether one of the member's bits was flipped, so that it may exit by itself."""

    @property
    def name(self) -> str:
        return f'member {self.place}'

    @property
    def data(self) -> Path:
        return self.root / f'store-{self.id}'

    @property
    def log(self) -> Path:
        return self.root / f'store-{self.id}.log'

    @property
    def controls(self) -> Controls:
        return Controls(self.root / f'controls-{self.id}')

    @property
    def last_words(self) -> str:
        return (self.log.read_text(errors='replace').splitlines() or [''])[-1][:LAST_WORDS_MAX]

    def signal(self, number: int) -> None:
        if self.process is not None:
            self.process.signal(number)

    async def kill(self) -> None:
        if self.process is not None:
            process = self.process
            self.process = None
            process.signal(signal.SIGKILL)
            await process.wait()

    def limit_files(self, size: int) -> None:
        """Limit the member's files to `size` bytes, so that writes beyond it fail as on a full disk."""
        self.controls.set_file_limit(size)
        self.signal(DISK_CHANGED)

    def delay_syncs(self, delay_s: float) -> None:
        self.controls.set_sync_delay(delay_s)
        self.signal(DISK_CHANGED)


class Cluster:
    """The members of a store, and the links between them."""

    is_compared = False
    """Whether it gets only the faults that any program can suffer, one at a time."""
    patience_s: float | None = None
    """How long a writer waits for one put before it sends the next."""

    def __init__(self, env: Env, directory: Path, stores: int, flags: Sequence[str]) -> None:
        self.env = env
        self._flags = flags
        self.links = Links()
        self.members = [Member(n, n, ('127.0.0.1', port), directory) for n, port in enumerate(free_ports(stores), 1)]
        self.deaths: list[str] = []
        """Sound members that ended without being killed: a sentence each."""
        self.replaced = 0
        self._ends: set[asyncio.Task[None]] = set()
        self._replacing = asyncio.Lock()

    async def prepare(self) -> None:
        for member in self.members:
            for other in self.members:
                if other is not member:
                    port = other.address[1]
                    member.routes[port] = await self.links.lay(member.name, other.name, port)

    @property
    def endpoints(self) -> list[tuple[str, int]]:
        return [m.address for m in self.members]

    def argv(self, member: Member) -> list[str]:
        controls = str(member.controls.directory)
        routes = json.dumps(member.routes)
        argv = [sys.executable, '-m', 'scripts.chaos_runs.member', controls, routes]
        argv += ['--id', str(member.id), '--data-dir', str(member.data), '--listen', _text(member.address)]
        argv += ['--peers', ','.join(f'{m.id}={_text(m.address)}' for m in self.members), *self._flags]
        if member.id != member.place:
            argv.append('--join')
        return argv

    async def start(self, member: Member) -> None:
        """Start a member, unless it is running."""
        if member.process is not None:
            return
        with member.log.open('ab') as out:
            member.process = await self.env.processes.spawn(self.argv(member), stdout=out, stderr=out, new_session=True)
        end = tasks.start_detached('end of a member', self._notice_end(member, member.process))
        self._ends.add(end)
        end.add_done_callback(self._ends.discard)

    async def _notice_end(self, member: Member, process: Process) -> None:
        code = await process.wait()
        if member.process is process:
            member.process = None
            if not member.damaged:
                self.deaths.append(f'member {member.id} ended by itself with {code}: {member.last_words}')

    def client(self, deadline_s: float) -> StoreClient:
        return StoreClient(self.endpoints, self.env, deadline_s=deadline_s)

    def writer(self, number: int, deadline_s: float) -> StoreClient:
        return self.client(deadline_s)

    def client_of(self, member: Member, deadline_s: float) -> StoreClient:
        """A client that talks only to this member."""
        return StoreClient([member.address], self.env, deadline_s=deadline_s, follow_leader=False)

    async def serves(self, member: Member) -> bool:
        """Wait until the member answers a linearizable read, or has ended. Raises Died, TimeoutError."""
        async with asyncio.timeout(HEAL_S):
            while member.process is not None and not self.deaths:
                with contextlib.suppress(StoreError):
                    async with self.client_of(member, 0.5) as client:
                        await client.revision()
                    return True
                await asyncio.sleep(POLL_S)
        self.raise_deaths()
        return False

    def raise_deaths(self) -> None:
        if self.deaths:
            raise Died('\n'.join(self.deaths))

    async def recover(self) -> int:
        """Start all members, and return the revision of a last write. Raises StoreError.

        The write is repeated while the disk is full, because a member notices free space only when it writes.
        """
        for member in self.members:
            await self.start(member)
        async with self.client(HEAL_S) as client:
            for _ in range(int(HEAL_S / POLL_S)):
                with contextlib.suppress(NoSpace):
                    return (await client.put(END, b'')).revision
                await asyncio.sleep(POLL_S)
            return (await client.put(END, b'')).revision

    async def renew(self, member: Member) -> None:
        """Put a learner with a new id and an empty directory in the member's place, and start it."""
        await member.kill()
        async with self._replacing:
            await self._confirm(lambda client: client.member_remove(member.id), 'is no member')
            member.id = 1 + max(m.id for m in self.members)
            member.damaged = False
            await self._confirm(lambda client: client.member_add(member.id, _text(member.address)), 'a member already')
        self.replaced += 1
        await self.start(member)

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

    async def close(self) -> None:
        for member in self.members:
            await member.kill()
        await self.links.close()


def _text(address: tuple[str, int]) -> str:
    return f'{address[0]}:{address[1]}'
