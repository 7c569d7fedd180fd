"""The longest pause in writes on slow disks and links: at a large value, a killed leader, and its return.

Three members run in network namespaces, with their default timeouts. `tc` limits what each sends, and `strace` delays
each sync, so both stores get the same faults. One writer at each member speaks etcd's protocol. A pause is the time in
which no write is acknowledged.
"""

import asyncio
import contextlib
import itertools
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import NamedTuple, NoReturn

import psutil

from bench.common import MEMBERS, CannotRun, Settings, now
from bench.drivers import etcd_leader
from bench.figures import Figures, emit
from kcore import tasks
from kcore.env import Env
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from tests.lab.machines import Lab, Machine, Process, unavailable
from tests.lab.waiting import until

PORT = 2379
LARGE_BYTES = 900_000
MISSED_VALUES = 4
"""The large values that a killed member misses."""
EVENT_S_MAX = 40.0
"""The time after which a store is given up. Its pause then counts up to that moment."""
RETRY_S = 0.05
WRITE_EVERY_S = 0.1
_FAILURES = (GrpcError, OSError)


class Hardware(NamedTuple):
    sync_ms: int = 0
    mbit: int = 0


CASES = {
    **{f'syncs of {ms} ms': Hardware(sync_ms=ms) for ms in (50, 250, 1000)},
    **{f'{mbit} Mbit/s': Hardware(mbit=mbit) for mbit in (100, 20, 5)},
}


class Trial:
    """One store on one kind of hardware."""

    def __init__(self, lab: Lab, command: Sequence[str], hardware: Hardware, stack: contextlib.ExitStack) -> None:
        self._command = command
        self._hardware = hardware
        self._stack = stack
        self._machines = [lab.machine() for _ in range(MEMBERS)]
        self._processes: dict[Machine, Process] = {}
        self._acknowledged: list[float] = []
        self._term = 0

    async def run(self) -> dict[str, float]:
        for machine in self._machines:
            self._start(machine)
        for machine in self._machines:
            await self._insist(machine, 'KV/Put', key=b'ready')
        for machine in self._machines:
            await self._slow_down(machine)
        writers = [tasks.start_detached('writer', self._write(machine)) for machine in self._machines]
        try:
            return await self._events()
        finally:
            await tasks.stop(*writers)

    async def _events(self) -> dict[str, float]:
        await self._measure(lambda: asyncio.sleep(2))  # the change of hardware is not what is measured
        leader = await self._leader()
        large_s, large_terms = await self._measure(lambda: self._put_large(leader))
        leader = await self._leader()
        failover_s, _ = await self._measure(lambda: self._kill(leader))
        survivor = next(machine for machine in self._machines if machine is not leader)
        await self._measure(lambda: self._put_large(survivor, MISSED_VALUES))
        return_s, return_terms = await self._measure(lambda: self._bring_back(leader))
        pauses = {'large_value_s': large_s, 'failover_s': failover_s, 'catching_up_s': return_s}
        return {'longest_s': max(pauses.values()), **pauses, 'needless_terms': large_terms + return_terms}

    async def _measure(self, event: Callable[[], Awaitable[None]]) -> tuple[float, int]:
        """The longest pause and the new terms, from an event until each member has taken a further write."""
        self._acknowledged = [now()]
        term = self._term
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(EVENT_S_MAX):
                await event()
                await asyncio.gather(*(self._insist(machine, 'KV/Put', key=b'after') for machine in self._processes))
        moments = itertools.pairwise([*self._acknowledged, now()])
        return max(later - earlier for earlier, later in moments), self._term - term

    # -- members -------------------------------------------------------------------------------------------------

    def _start(self, machine: Machine) -> None:
        peers = {each: f'http://{each.address}:{PORT + 1}' for each in self._machines}
        url = f'http://{machine.address}:{PORT}'
        flags = [
            f'--name={machine.name}',
            f'--listen-client-urls={url}',
            f'--advertise-client-urls={url}',
            f'--listen-peer-urls={peers[machine]}',
            f'--initial-advertise-peer-urls={peers[machine]}',
            '--initial-cluster=' + ','.join(f'{each.name}={peer}' for each, peer in peers.items()),
        ]
        self._processes[machine] = machine.start(*self._command, *flags, log='member.log')

    async def _slow_down(self, machine: Machine) -> None:
        """Make a member's link or disk slow, and return once it is. Raises CannotRun."""
        if self._hardware.mbit:
            shaping = f'tc qdisc replace dev eth0 root tbf rate {self._hardware.mbit}mbit burst 32kb latency 20ms'
            machine.run(*shaping.split())
            return
        [member] = psutil.Process(self._processes[machine].pid).children()
        calls = 'fsync,fdatasync'
        delay = [f'--trace={calls}', f'--inject={calls}:delay_exit={self._hardware.sync_ms}ms']
        argv = ['strace', '-qqf', '--output=/dev/null', *delay, f'--attach={member.pid}']
        tracer = self._stack.enter_context(subprocess.Popen(argv, stderr=subprocess.DEVNULL))
        self._stack.callback(tracer.kill)
        status = Path(f'/proc/{member.pid}/status')

        def is_attached() -> bool:
            if tracer.poll() is not None:
                raise CannotRun('strace could not attach to a member, so its syncs would not be slow')
            return f'TracerPid:\t{tracer.pid}\n' in status.read_text()

        await until(is_attached, what='strace to attach to a member', failure=CannotRun)

    async def _leader(self) -> Machine:
        address, _ = await etcd_leader([(machine.address, PORT) for machine in self._processes])
        return next(machine for machine in self._machines if machine.address == address)

    async def _kill(self, machine: Machine) -> None:
        self._processes.pop(machine).kill()

    async def _bring_back(self, machine: Machine) -> None:
        """Start a member again. Its link is as slow as before, and its disk from the moment that it answers."""
        self._start(machine)
        await self._insist(machine, 'Maintenance/Status')
        if self._hardware.sync_ms:
            await self._slow_down(machine)
        await self._insist(machine, 'KV/Range', key=b'after')  # a linearizable read waits until it has caught up

    # -- clients -------------------------------------------------------------------------------------------------

    async def _put_large(self, machine: Machine, count: int = 1) -> None:
        for _ in range(count):
            await self._insist(machine, 'KV/Put', key=b'large', value=bytes(LARGE_BYTES))

    async def _insist(self, machine: Machine, method: str, **fields: bytes) -> None:
        async with asyncio.timeout(EVENT_S_MAX):
            while not await self._try(machine, method, **fields):
                await asyncio.sleep(RETRY_S)

    async def _try(self, machine: Machine, method: str, **fields: bytes) -> bool:
        try:
            with contextlib.closing(await Client.connect(Env.real(), machine.address, PORT)) as client:
                response = await client.call(method, **fields)
        except _FAILURES:
            return False
        self._term = max(self._term, response.header.raft_term)
        if method == 'KV/Put':
            self._acknowledged.append(now())
        return True

    async def _write(self, machine: Machine) -> NoReturn:
        """Begin writes at a steady rate. etcd may drop one without an answer, so none waits for the one before."""
        async with asyncio.TaskGroup() as group:
            while True:
                tasks.start(group, 'write', self._try(machine, 'KV/Put', key=b'small'))
                await asyncio.sleep(WRITE_EVERY_S)


def _once(command: Sequence[str], hardware: Hardware) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as folder, Lab(Path(folder)) as lab, contextlib.ExitStack() as stack:
        trial = Trial(lab, command, hardware, stack)
        with lab.outside.network():
            return asyncio.run(trial.run())


def run(settings: Settings) -> None:
    missing = unavailable() or ('' if shutil.which('strace') else 'it needs strace')
    if missing:
        print(f'bench slow: skipped: {missing}', file=sys.stderr)
        return
    etcd = shutil.which('etcd', path=settings.programs)
    commands = {settings.ours.name: [sys.executable, '-m', 'kstore']}
    commands |= {peer.name: [etcd] for peer in settings.peers if etcd and peer.kind == 'etcd'}
    cases = [case for case in CASES if settings.wants('slow', case)][: 1 if settings.smoke else None]
    settings.plan(len(cases) * len(commands), 30)
    for case in cases:
        figures = {name: Figures() for name in commands}
        for run, (name, command) in itertools.product(range(settings.runs), commands.items()):
            settings.step(f'{case}, {name}', run)
            try:
                figures[name].add(**_once(command, CASES[case]))
            except TimeoutError:
                raise CannotRun(f'{name} had no leader before an event, with {case}') from None
        ours = figures.pop(settings.ours.name)
        emit('slow', case, ours, next(iter(figures.items()), None))
