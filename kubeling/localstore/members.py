"""The members of a store as child processes on free ports of loopback."""

import asyncio
import contextlib
import signal
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kcore.env import Env, RealDisk
from kcore.ip import join_address
from kstore.client import StoreClient
from kstore.errors import StoreError
from kubeling.localstore.ports import HOST, free_ports, give_back

POLL_S = 0.05
HEAL_S = 120.0
"""Longest wait for something that must work again."""
LAST_WORDS_MAX = 700
"""How much of an ended member's log is reported."""


class MemberDied(Exception):
    """A member of the store has ended without being killed. The message has the last line of its log."""


@dataclass
class Member:
    place: int
    """The member's position among the addresses. A replacement has the same place and a new id."""
    id: int
    address: tuple[str, int]
    root: Path
    stem: str = 'store'
    """The beginning of the names of its files."""
    process: subprocess.Popen[bytes] | None = None
    damaged: bool = False
    """Whether its files were damaged on purpose, so that it may exit by itself."""
    deaths: list[str] = field(default_factory=list)
    """A sentence for each time that it has ended without a reason."""

    @property
    def name(self) -> str:
        return f'store-{self.place}'

    @property
    def data(self) -> Path:
        return self.root / f'{self.stem}-{self.id}'

    @property
    def log(self) -> Path:
        return self.root / f'{self.stem}-{self.id}.log'

    @property
    def pid(self) -> int:
        assert self.process is not None, f'{self.name} is not running'
        return self.process.pid

    @property
    def last_words(self) -> str:
        return (RealDisk().read(self.log).decode(errors='replace').splitlines() or [''])[-1][:LAST_WORDS_MAX]

    def is_running(self) -> bool:
        """Whether the process exists, frozen or not. One that has ended by itself is noted in `deaths`."""
        if self.process is not None and (code := self.process.poll()) is not None:
            self.process = None
            if not self.damaged:
                self.deaths.append(f'member {self.id} ended by itself with {code}: {self.last_words}')
        return self.process is not None

    def start(self, argv: Sequence[str], *, cwd: Path | None = None, new_session: bool = True) -> None:
        """Start the process, unless it is running."""
        if self.is_running():
            return
        with self.log.open('ab') as out:
            self.process = subprocess.Popen(  # noqa: S603 — the caller's own program
                argv, stdin=subprocess.DEVNULL, stdout=out, stderr=out, cwd=cwd, start_new_session=new_session
            )

    def signal(self, number: int) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    def freeze(self) -> None:
        self.signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.signal(signal.SIGCONT)


def kill(*members: Member) -> None:
    """Send SIGKILL to all members at once, and wait for their ends."""
    running = [member for member in members if member.is_running()]
    for member in running:
        member.signal(signal.SIGKILL)
    for member in running:
        assert member.process is not None
        member.process.wait()
        member.process = None


class Members:
    """The members of a new store. Their data and logs are in `directory`."""

    def __init__(
        self, env: Env, directory: Path, count: int, flags: Sequence[str] = (), cwd: Path | None = None
    ) -> None:
        """flags: for every member. cwd: their working directory, such as another checkout."""
        self.env = env
        self._flags = flags
        self._cwd = cwd
        self._ports = free_ports(count)
        self.members = [Member(n, n, (HOST, port), directory) for n, port in enumerate(self._ports, 1)]

    @property
    def endpoints(self) -> list[tuple[str, int]]:
        return [member.address for member in self.members]

    def inner_address(self, member: Member) -> tuple[str, int]:
        """Where we and the other members reach a member, without being recorded or cut off as its clients are."""
        return member.address

    def argv(self, member: Member) -> list[str]:
        return [sys.executable, '-m', 'kstore', *self.flags_of(member)]

    def flags_of(self, member: Member) -> list[str]:
        peers = ','.join(f'{m.id}={join_address(*m.address)}' for m in self.members)
        flags = [f'--id={member.id}', f'--data-dir={member.data}', f'--listen={join_address(*member.address)}']
        flags += [f'--peers={peers}', *self._flags]
        return flags if member.id == member.place else [*flags, '--join']

    def start(self, *members: Member) -> None:
        """Start those of the members that are not running."""
        for member in members:
            member.start(self.argv(member), cwd=self._cwd)

    async def run(self, *members: Member) -> None:
        """Start the members, and wait until each serves. Raises MemberDied, TimeoutError."""
        self.start(*members)
        for member in members:
            await self.serves(member)

    def client(self, deadline_s: float) -> StoreClient:
        return StoreClient(self.endpoints, self.env, deadline_s=deadline_s)

    def client_of(self, member: Member, deadline_s: float) -> StoreClient:
        """A client that talks only to this member."""
        return StoreClient([self.inner_address(member)], self.env, deadline_s=deadline_s, follow_leader=False)

    async def serves(self, member: Member, *, alone: bool = False) -> bool:
        """Wait until the member answers a linearizable read, or has ended. Raises MemberDied, TimeoutError.

        alone: ask only for its status, which needs no quorum.
        """
        async with asyncio.timeout(HEAL_S):
            while member.is_running() and not self.deaths():
                with contextlib.suppress(StoreError):
                    async with self.client_of(member, 0.5) as client:
                        await (client.status() if alone else client.revision())
                    return True
                await asyncio.sleep(POLL_S)
        self.raise_deaths()
        return False

    def deaths(self) -> list[str]:
        """The sound members that have ended without being killed: a sentence each."""
        for member in self.members:
            member.is_running()
        return [death for member in self.members for death in member.deaths]

    def raise_deaths(self) -> None:
        if deaths := self.deaths():
            raise MemberDied('\n'.join(deaths))

    def end(self) -> None:
        """Kill all members for good."""
        kill(*self.members)
        give_back(self._ports)
        self._ports = []
