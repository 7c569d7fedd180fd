"""A store of real processes for a script or a test, with faults, a check of its clients' history, and a picture.

The proxies between the members run on a thread of their own, so the store works while its user's code blocks.
"""

import asyncio
import concurrent.futures
import contextlib
import functools
import math
import os
import threading
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any, Concatenate, Self, get_args

from kcore import tasks
from kcore.counts import counted
from kcore.env import Env
from kcore.ip import join_address
from kstore.client import StoreClient
from kstore.errors import StoreError, Timeout
from kstore.model import NO_END
from kubeling.chaos.report import mistake_of_picture
from kubeling.chaos.timeline import SILENT_S, Timeline
from kubeling.cluster.directory.faults import CLIENTS, Direction, Fault, Kind, parse_rate
from kubeling.folders import test_folder
from kubeling.localstore.faults import StoreFaults
from kubeling.localstore.faulty import FaultyMembers
from kubeling.localstore.history import Operation
from kubeling.localstore.members import HEAL_S, POLL_S, Member
from kubeling.localstore.witness import moment
from kubeling.text.durations import Duration, seconds_of

MEMBERS_MAX = 25
"""The most members of a local store. Each has a proxy to every other one."""
WAIT_S = 30.0
"""How long `leader` and `check` wait for a quorum."""
FIRST_KEY = b'\0'

Who = int | str
"""A member's number, its name such as `store-2`, `store-leader` or `store-follower`."""


class NoCalls(ValueError):
    """There is nothing to check."""


def _on_own_loop[**P, T](
    method: Callable[Concatenate[LocalStore, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[LocalStore, P], Coroutine[Any, Any, T]]:
    """Let a method run on the store's thread, whichever event loop awaits it."""

    @functools.wraps(method)
    async def hop(self: LocalStore, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await asyncio.wrap_future(self._submit(functools.partial(method, self, *args, **kwargs)))

    return hop


class LocalStore:
    """A new store on free ports of loopback, which is deleted at the end of its `async with` block.

    A plain `with` gives a `SyncLocalStore`. Members are numbered from 1. A fault's method returns its victim's number
    once the fault holds. It lasts for `duration`, or until `heal`. Methods raise ValueError for a wrong argument, and
    MemberDied.
    """

    def __init__(self, members: int = 3, *, flags: Sequence[str] = (), record: bool = True) -> None:
        """flags: those of `python -m kstore`, for every member. record: keep the history, for `check` and `plot`."""
        if type(members) is not int or not 1 <= members <= MEMBERS_MAX:
            raise ValueError(f'a local store has 1 to {MEMBERS_MAX} members, not {members!r}')
        if isinstance(flags, str):
            raise ValueError(f'flags is a list, such as [{flags!r}]')
        self.members = tuple(range(1, members + 1))
        self._flags = flags
        self._env = Env.real()
        self._timeline = Timeline()
        self._is_recorded = record
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closing = asyncio.Event()
        self._resources = contextlib.ExitStack()
        self._observers: list[asyncio.Task[None]] = []

    # -- its life ------------------------------------------------------------------------------------------------

    async def __aenter__(self) -> Self:
        with contextlib.ExitStack() as resources:
            await asyncio.wrap_future(self._begin(resources))
            self._resources = resources.pop_all()
        return self

    async def __aexit__(self, *exception: object) -> None:
        self.__exit__(*exception)

    def __enter__(self) -> SyncLocalStore:
        with contextlib.ExitStack() as resources:
            self._begin(resources).result()
            self._resources = resources.pop_all()
        return SyncLocalStore(self)

    def __exit__(self, *exception: object) -> None:
        self._resources.close()
        self._store.raise_deaths()

    def _begin(self, resources: contextlib.ExitStack) -> concurrent.futures.Future[None]:
        if self._loop or self._closing.is_set():
            raise ValueError('a LocalStore starts only once: make a new one')
        self.directory = resources.enter_context(test_folder())
        """The folder with the members' data, and their logs `store-N.log`."""
        self._records = self.directory / 'calls'
        self._env.disk.mkdir(self._records)
        records = self._records if self._is_recorded else None
        self._store = FaultyMembers(self._env, self.directory, len(self.members), self._flags, records=records)
        self._faults = StoreFaults(self._store, self._timeline)
        loop = self._loop = asyncio.new_event_loop()

        def serve() -> None:
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(self._live())

        def end() -> None:
            self._loop = None
            loop.call_soon_threadsafe(self._closing.set)
            thread.join()

        thread = threading.Thread(target=serve, name='local store', daemon=True)
        thread.start()
        resources.callback(end)
        return self._submit(self._start)

    def _require_running(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            raise ValueError('the store runs only inside its `with` or `async with` block')
        return self._loop

    def _submit[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> concurrent.futures.Future[T]:
        loop = self._require_running()
        return asyncio.run_coroutine_threadsafe(work(), loop)

    async def _live(self) -> None:
        await self._closing.wait()
        self._faults.close()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:  # a call that is under way could start a member
            task.cancel()
        await self._store.close()

    async def _start(self) -> None:
        store = self._store
        await store.prepare()
        await store.run(*store.members)
        for member in store.members:
            connect = functools.partial(store.client_of, member, SILENT_S)
            self._observers.append(tasks.start_detached('role', self._timeline.follow_role(member.place, connect)))
        await self._until_whole()
        self._began = self._env.clock.monotonic()

    async def _until_whole(self) -> None:
        async with asyncio.timeout(HEAL_S):
            await asyncio.sleep(POLL_S)
            while not self._timeline.is_whole():
                self._store.raise_deaths()
                await asyncio.sleep(POLL_S)

    # -- clients -------------------------------------------------------------------------------------------------

    @property
    def endpoints(self) -> list[tuple[str, int]]:
        """The host and port of each member, for a `StoreClient` of your own. A restart keeps them."""
        self._require_running()
        return self._store.endpoints

    @property
    def etcd_endpoints(self) -> list[str]:
        """The URL of each member, for etcd's clients."""
        return [f'http://{join_address(*endpoint)}' for endpoint in self.endpoints]

    def client(self, member: int | str | None = None, *, deadline_s: float = 5.0) -> StoreClient:
        """A new client for `async with`. With a member's number or name, it talks only to that one."""
        endpoints = self.endpoints if member is None else [self._member(member).address]
        return StoreClient(endpoints, self._env, deadline_s=deadline_s)

    def _member(self, who: Who) -> Member:
        self._require_running()
        for member in self._store.members:
            if who in (member.place, member.name):
                return member
        hint = '; `await` is missing' if asyncio.iscoroutine(who) else ''
        if isinstance(who, str):
            hint = ', and named like store-1. A fault also takes store-leader and store-follower'
        raise ValueError(f'there is no member {who!r}: they are numbered 1 to {len(self.members)}{hint}')

    async def _who(self, who: Who) -> Member:
        """Find a member, also by its role. A follower is the first one without a fault."""
        if who not in ('store-leader', 'store-follower'):
            return self._member(who)
        leader = self._member(await self.leader())
        if who == 'store-leader':
            return leader
        for member in self._store.members:
            if member is not leader and not self._faults.of(member):
                return member
        raise ValueError(f'no follower is without a fault{self._said_faults()}')

    @_on_own_loop
    async def leader(self, *, within_s: float = WAIT_S) -> int:
        """Wait until a member leads with a quorum, and return its number. Raises Timeout."""
        found = []

        async def ask(member: Member) -> None:
            while not await self._leads(member):  # noqa: ASYNC110 — it polls another process
                await asyncio.sleep(POLL_S)
            found.append(member.place)

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                await tasks.first(*map(ask, self._store.members))
        self._store.raise_deaths()
        if not found:
            raise Timeout(f'no member has led with a quorum within {within_s:g} s{self._said_faults()}')
        return found[0]

    async def _leads(self, member: Member) -> bool:
        with contextlib.suppress(StoreError):
            async with self._store.client_of(member, WAIT_S) as client:
                if (await client.status())['leader'] == member.id:
                    await client.revision()  # a leader that is cut off goes on claiming its role for a moment
                    return bool((await client.status())['leader'] == member.id)
        return False

    def _said_faults(self) -> str:
        return ''.join(f'; {fault}' for fault in self._faults.of(None))

    # -- faults --------------------------------------------------------------------------------------------------

    @_on_own_loop
    async def kill(self, member: Who, *, duration: Duration | None = None) -> int:
        """End a member by SIGKILL, and keep it down."""
        victim = await self._who(member)
        return await self._inject(Fault('kill', victim.name), duration)

    @_on_own_loop
    async def restart(self, member: Who) -> int:
        """Start a member again with its data, after a SIGKILL if it runs. It then answers, but may have to catch up."""
        number = await self.kill(member)
        await self._faults.heal(self._member(number), 'kill')
        return number

    @_on_own_loop
    async def freeze(self, member: Who, *, duration: Duration | None = None) -> int:
        """Stop a member by SIGSTOP. Its connections stay open, but it sends no response."""
        victim = await self._who(member)
        if not victim.is_running():
            self._store.raise_deaths()
            raise ValueError(f'{victim.name} is killed, and cannot be frozen')
        return await self._inject(Fault('freeze', victim.name), duration)

    @_on_own_loop
    async def cut(
        self, member: Who, *, peer: Who | None = None, direction: Direction = 'both', duration: Duration | None = None
    ) -> int:
        """Cut a member off from the other members, from one `peer`, or with `peer='clients'` from all its clients.

        direction: `in` for only what it receives, and `out` for only what it sends.
        """
        victim = await self._who(member)
        other = await self._peer(victim, peer, direction)
        return await self._inject(Fault('cut', victim.name, other, direction), duration)

    @_on_own_loop
    async def slow(
        self,
        member: Who,
        *,
        sync: Duration | None = None,
        delay: Duration | None = None,
        bandwidth: str = '',
        peer: Who | None = None,
        direction: Direction = 'both',
        duration: Duration | None = None,
        sync_s: float = 0.0,
        delay_s: float = 0.0,
        bits_per_s: float = 0.0,
    ) -> int:
        """Add `sync` to each fsync of a member, or give its links a `delay` or a `bandwidth` such as `10mbit`.

        peer, direction: which links, as for `cut`. The last three arguments give the amounts as plain numbers.
        """
        amounts = (
            sync_s if sync is None else seconds_of(sync),
            delay_s if delay is None else seconds_of(delay),
            parse_rate(bandwidth) if bandwidth else bits_per_s,
        )
        if not any(amounts) or not all(isinstance(n, int | float) and 0 <= n < math.inf for n in amounts):
            raise ValueError('slow takes a positive number for sync, delay or bandwidth')
        victim = await self._who(member)
        other = await self._peer(victim, peer, direction) if any(amounts[1:]) else ''
        return await self._inject(Fault('slow', victim.name, other, direction, *amounts), duration)

    @_on_own_loop
    async def heal(self, member: Who | None = None, *, fault: Kind | None = None) -> None:
        """End all faults, or only those of a member or of a kind, and start the members that are no longer killed.

        If no fault is left, it returns once every member serves under one leader.
        """
        if fault not in (None, *get_args(Kind)):
            raise ValueError(f"fault is 'cut', 'slow', 'freeze' or 'kill', not {fault!r}")
        await self._faults.heal(None if member is None else await self._who(member), fault)
        if not self._faults.of(None):
            await self._store.run(*self._store.members)
            await self._until_whole()

    async def _peer(self, victim: Member, peer: Who | None, direction: Direction) -> str:
        if direction not in get_args(Direction):
            raise ValueError(f"direction is 'both', 'in' or 'out', not {direction!r}")
        if peer == CLIENTS:
            return CLIENTS
        name = (await self._who(peer)).name if peer not in (None, '') else ''
        if len(self.members) == 1 or name == victim.name:
            raise ValueError(f'{victim.name} has links only to other members, and to its clients')
        return name

    async def _inject(self, fault: Fault, duration: Duration | None) -> int:
        victim = self._member(fault.victim)
        await self._faults.inject(fault, victim, None if duration is None else seconds_of(duration))
        return victim.place

    # -- the history ---------------------------------------------------------------------------------------------

    @_on_own_loop
    async def check(self, *, other_writers: bool = False) -> int:
        """Check that the calls of all clients so far are linearizable, and return their number. It needs a quorum.

        other_writers: has no effect, because every writer is recorded.
        Raises NotLinearizable, and StoreError if it cannot tell.
        """
        from kubeling.localstore import calls  # noqa: PLC0415 — it loads etcd's messages

        clock = self._env.clock
        if not (self._is_recorded and await asyncio.to_thread(calls.has_any, self._records)):
            raise NoCalls('no call was recorded: that needs a client that reads or writes keys, and `record=True`')
        try:
            inner = [self._store.inner_address(member) for member in self._store.members]
            async with StoreClient(inner, self._env, deadline_s=WAIT_S) as client:
                began = moment(clock)
                everything = await client.range(FIRST_KEY, NO_END)  # this last read of all keys reveals lost writes
                last = Operation('the check', 'range', (FIRST_KEY, NO_END), began, moment(clock), everything)
                await client.revision()  # its member has then recorded the changes of all calls that have ended
        except StoreError as e:
            self._store.raise_deaths()
            raise StoreError(f'the history cannot be checked: {e}{self._said_faults()}') from e
        return await asyncio.to_thread(calls.check, self._records, last)

    @_on_own_loop
    async def plot(self, path: str | os.PathLike[str]) -> None:
        """Draw the writes of all clients, the faults and the members' roles so far into a `.svg` or `.png` file."""
        if mistake := mistake_of_picture(Path(path), 'plot'):
            raise ValueError(mistake)
        so_far = self._timeline.between(self._began, self._env.clock.monotonic())
        until = moment(self._env.clock)

        def draw() -> None:
            from kubeling.chaos import plot  # noqa: PLC0415 — needs matplotlib
            from kubeling.localstore import calls  # noqa: PLC0415

            so_far.writes = calls.read(self._records, until).writes
            title = f'{counted(len(so_far.writes), "attempt")} to write, {counted(len(so_far.strikes), "fault")}'
            plot.draw({'store': so_far}, Path(path), title)

        await asyncio.to_thread(draw)


def _blocking[**P, T](
    method: Callable[Concatenate[LocalStore, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncLocalStore, P], T]:
    @functools.wraps(method)
    def wait(self: SyncLocalStore, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._store._submit(functools.partial(method, self._store, *args, **kwargs)).result()

    return wait


class SyncLocalStore:
    """A `LocalStore` in a plain `with` block or in a test without `async`. Its methods block."""

    def __init__(self, store: LocalStore) -> None:
        self._store = store
        self.members = store.members
        self.directory = store.directory
        self.endpoints = store.endpoints
        self.etcd_endpoints = store.etcd_endpoints
        self.client = store.client

    leader = _blocking(LocalStore.leader)
    kill = _blocking(LocalStore.kill)
    restart = _blocking(LocalStore.restart)
    freeze = _blocking(LocalStore.freeze)
    cut = _blocking(LocalStore.cut)
    slow = _blocking(LocalStore.slow)
    heal = _blocking(LocalStore.heal)
    check = _blocking(LocalStore.check)
    plot = _blocking(LocalStore.plot)
