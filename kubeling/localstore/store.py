"""A store of real processes for a script or a test, with faults, a check of its clients' history, and a picture.

The proxies between the members run on a thread of their own, so the store works while its user's code blocks.
"""

import asyncio
import concurrent.futures
import contextlib
import functools
import itertools
import math
import os
import threading
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Concatenate, Self, get_args

from kcore import tasks
from kcore.counts import counted
from kcore.env import Env
from kcore.ip import join_address
from kstore.client import StoreClient
from kstore.errors import LeaseNotFound, StoreError, Timeout
from kstore.model import NO_END
from kubeling.chaos.report import mistake_of_picture
from kubeling.chaos.timeline import SILENT_S, Role, Strike, Timeline
from kubeling.cluster.directory.faults import Direction, Fault
from kubeling.folders import test_folder
from kubeling.localstore import linear
from kubeling.localstore.faulty import FaultyMembers, delay_syncs
from kubeling.localstore.history import NEVER, History, Recording, RecordingClient
from kubeling.localstore.journal import FIRST_KEY, Journal
from kubeling.localstore.members import HEAL_S, POLL_S, Member, kill
from kubeling.localstore.model import Versions

MEMBERS_MAX = 25
"""The most members of a local store. Each has a proxy to every other one."""
WAIT_S = 30.0
"""How long `leader` and `check` wait for a quorum."""
OTHER_WRITERS = 'If clients other than those of `client()` have written, call `check(other_writers=True)`.'


@dataclass(frozen=True)
class _Injected:
    fault: Fault
    member: Member
    strike: Strike
    undo: contextlib.ExitStack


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

    A plain `with` gives a `SyncLocalStore`. Members are numbered from 1. A fault holds when its method returns, and
    lasts until `heal`. Methods raise ValueError for a wrong argument, and MemberDied.
    """

    def __init__(self, members: int = 3, *, flags: Sequence[str] = (), record: bool = True) -> None:
        """flags: those of `python -m kstore`, for every member. record: keep the history in memory, for `check`."""
        if type(members) is not int or not 1 <= members <= MEMBERS_MAX:
            raise ValueError(f'a local store has 1 to {MEMBERS_MAX} members, not {members!r}')
        if isinstance(flags, str):
            raise ValueError(f'flags is a list, such as [{flags!r}]')
        self.members = tuple(range(1, members + 1))
        self._flags = flags
        self._env = Env.real()
        self._timeline = Timeline()
        self._recording = Recording(History(), Journal(), self._timeline.writes) if record else None
        self._client_numbers = itertools.count(1)
        self._faults: list[_Injected] = []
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
        self._store = FaultyMembers(self._env, self.directory, len(self.members), self._flags)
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
        if self._recording:
            self._observers.append(tasks.start_detached('journal', self._follow(self._recording.journal)))
        await self._until_whole()
        self._began = self._env.clock.monotonic()

    async def _follow(self, journal: Journal) -> None:
        async with self._store.client(HEAL_S) as client:
            await journal.follow(client)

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

    def client(self, member: int | None = None, *, deadline_s: float = 5.0) -> StoreClient:
        """A new client for `async with`, whose calls are recorded. With `member` it talks only to that one."""
        endpoints = self.endpoints if member is None else [self._member(member).address]
        if self._recording is None:
            return StoreClient(endpoints, self._env, deadline_s=deadline_s)
        name = f'client {next(self._client_numbers)}'
        return RecordingClient(name, self._recording, endpoints, self._env, deadline_s=deadline_s)

    def _member(self, number: int) -> Member:
        self._require_running()
        if number not in self.members:
            hint = '; `await` is missing' if asyncio.iscoroutine(number) else ''
            raise ValueError(f'there is no member {number!r}: they are numbered 1 to {len(self.members)}{hint}')
        return self._store.members[self.members.index(number)]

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
        return ''.join(f'; {injected.fault}' for injected in self._faults)

    # -- faults --------------------------------------------------------------------------------------------------

    @_on_own_loop
    async def kill(self, member: int) -> None:
        """End a member by SIGKILL. It stays down until `restart` or `heal`."""
        victim = self._member(member)
        if victim.is_running():
            self._end_faults(victim, 'freeze')
            self._inject(Fault('kill', victim.name), victim)
            kill(victim)
        self._store.raise_deaths()

    @_on_own_loop
    async def restart(self, member: int) -> None:
        """Start a member again with its data, after a SIGKILL if it runs. It then answers, but may have to catch up."""
        victim = self._member(member)
        await self.kill(member)
        self._store.start(victim)
        await self._store.serves(victim, alone=True)
        self._end_faults(victim, 'kill')

    @_on_own_loop
    async def freeze(self, member: int) -> None:
        """Stop a member by SIGSTOP. Its connections stay open, but it sends no response."""
        victim = self._member(member)
        if not victim.is_running():
            self._store.raise_deaths()
            raise ValueError(f'{victim.name} is killed, and cannot be frozen')
        self._inject(Fault('freeze', victim.name), victim).callback(victim.thaw)
        victim.freeze()

    @_on_own_loop
    async def cut(self, member: int, *, peer: int | None = None, direction: Direction = 'both') -> None:
        """Cut a member off from the other members, or from one `peer`. Clients still reach it.

        direction: `in` for only what it receives, and `out` for only what it sends.
        """
        victim = self._member(member)
        self._inject(Fault('cut', victim.name, self._peer(victim, peer, direction), direction), victim)

    @_on_own_loop
    async def slow(
        self,
        member: int,
        *,
        sync_s: float = 0.0,
        delay_s: float = 0.0,
        bits_per_s: float = 0.0,
        peer: int | None = None,
        direction: Direction = 'both',
    ) -> None:
        """Add `sync_s` to each fsync of a member, or give its links to the others a delay or a bandwidth.

        peer, direction: which links, as for `cut`.
        """
        victim = self._member(member)
        amounts = (sync_s, delay_s, bits_per_s)
        if not any(amounts) or not all(isinstance(n, int | float) and 0 <= n < math.inf for n in amounts):
            raise ValueError('slow takes a positive number for sync_s, delay_s or bits_per_s')
        other = self._peer(victim, peer, direction) if delay_s or bits_per_s else ''
        undo = self._inject(Fault('slow', victim.name, other, direction, *amounts), victim)
        undo.callback(delay_syncs, victim, 0.0)
        delay_syncs(victim, max(injected.fault.sync_s for injected in self._faults if injected.member is victim))

    @_on_own_loop
    async def heal(self) -> None:
        """End all faults and start the killed members. Returns once every member serves under one leader."""
        for member in self._store.members:
            self._end_faults(member, 'freeze', 'cut', 'slow')
        await self._store.run(*self._store.members)
        for member in self._store.members:
            self._end_faults(member, 'kill')
        await self._until_whole()

    def _peer(self, victim: Member, peer: int | None, direction: Direction) -> str:
        if direction not in get_args(Direction):
            raise ValueError(f"direction is 'both', 'in' or 'out', not {direction!r}")
        if len(self.members) == 1 or peer == victim.place:
            raise ValueError(f'{victim.name} has links only to other members')
        return '' if peer is None else self._member(peer).name

    def _inject(self, fault: Fault, victim: Member) -> contextlib.ExitStack:
        """Note a fault, and apply it to the links. Returns the stack that is closed at its end."""
        self._store.raise_deaths()
        leads = self._timeline.role_at(victim.place) is Role.LEADER
        strike = Strike(fault.kind, victim.place, leads, self._env.clock.monotonic(), math.inf)
        self._timeline.strikes.append(strike)
        undo = contextlib.ExitStack()
        if fault.is_of_links:
            undo.enter_context(self._store.links.suffering(fault))
        self._faults.append(_Injected(fault, victim, strike, undo))
        return undo

    def _end_faults(self, member: Member, *kinds: str) -> None:
        for injected in [one for one in self._faults if one.member is member and one.fault.kind in kinds]:
            self._faults.remove(injected)
            injected.undo.close()
            injected.strike.ended = self._env.clock.monotonic()

    # -- the history ---------------------------------------------------------------------------------------------

    @_on_own_loop
    async def check(self, *, other_writers: bool = False) -> int:
        """Check that the recorded calls so far are linearizable, and return their number. It needs a quorum.

        other_writers: accept changes that no recorded call has made, as those of etcd's clients.
        Raises NotLinearizable, and StoreError if it cannot tell.
        """
        if self._recording is None or not self._recording.history.operations:
            raise ValueError('no call was recorded: that needs a client of `client()`, and `record=True`')
        history = self._recording.history
        last = Recording(History(now=history.now), self._recording.journal, [])
        try:
            async with RecordingClient('the check', last, self.endpoints, self._env, deadline_s=WAIT_S) as client:
                await client.range(FIRST_KEY, NO_END)  # this last read of all keys reveals lost writes
                moment = history.now()
                recorded = [op if op.end < moment else replace(op, end=NEVER) for op in list(history.operations)]
                await last.journal.reach(await StoreClient.revision(client))
        except StoreError as e:
            self._store.raise_deaths()
            raise StoreError(f'the history cannot be checked: {e}{self._said_faults()}') from e
        changes = last.journal.changes.copy()

        def search() -> None:
            versions = Versions(changes)
            # A lease without keys ends unseen, so its refusals cannot be judged.
            judged = [op for op in (*recorded, *last.history.operations) if not isinstance(op.result, LeaseNotFound)]
            try:
                linear.check(judged, versions, lambda revision: other_writers or versions.may_end_a_lease(revision))
            except linear.Unexplained as e:
                raise linear.NotLinearizable(f'{e}\n{OTHER_WRITERS}') from None

        await asyncio.to_thread(search)
        return len(recorded)

    @_on_own_loop
    async def plot(self, path: str | os.PathLike[str]) -> None:
        """Draw the recorded writes, the faults and the members' roles so far into a `.svg` or `.png` file."""
        if mistake := mistake_of_picture(Path(path), 'plot'):
            raise ValueError(mistake)
        so_far = self._timeline.between(self._began, self._env.clock.monotonic())
        title = f'{counted(len(so_far.writes), "attempt")} to write, {counted(len(so_far.strikes), "fault")}'

        def draw() -> None:
            from kubeling.chaos import plot  # noqa: PLC0415 — needs matplotlib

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
