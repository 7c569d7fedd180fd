"""A store member for faults: the real one, with a disk that can be slow, full or lose power, and a clock that can jump.

    python -m kubeling.localstore.member PARENT CONTROLS ROUTES INNER RECORDS FLAGS...

PARENT is the id of the process that it must not outlive, and CONTROLS a directory that it shares with that one. ROUTES
maps the ports of the other members to the parent's proxies, as JSON. Those proxies and the parent dial the port INNER,
so all who arrive at `--listen` are clients. Their calls are recorded in the directory RECORDS, unless that is empty.
"""

import asyncio
import json
import os
import random
import resource
import signal
import ssl
import sys
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from kcore import imports
from kcore.env import Env, ProtocolFactory, RealAppendFile, RealClock, RealDisk, RealNetwork
from kcore.env.accepting import RealServer
from kcore.env.faulty import FaultyLink, SlowDisk, SlowFile, Wire, WireQuality
from kcore.ip import split_address
from kubeling.cluster.forks import die_with_parent
from kubeling.localstore.clients import ClientConnection
from kubeling.localstore.witness import Witness

SECTOR = 512
POWER_FAILS = signal.SIGUSR1
"""The signal that simulates a power failure.

After it no sync returns: the process stands between a write and its sync until it is killed.
"""
DISK_CHANGED = signal.SIGWINCH
"""The signal at which a member reads the limit of its files' size, and the delay of its syncs.

It is one that a member ignores while it still starts.
"""
CLIENTS_CHANGED = signal.SIGURG
"""The signal at which a member reads the quality of the link to its clients. It too is ignored until then."""


class Controls:
    """The files through which the parent and one member communicate. They outlive the member's process."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._clock = directory / 'clock'
        self._file_limit = directory / 'file-limit'
        self._sync_delay = directory / 'sync-delay'
        self._clients = directory / 'clients'
        self._clients_applied = directory / 'clients-applied'
        self._synced = directory / 'synced'
        self._synced.mkdir(parents=True, exist_ok=True)

    def set_clock(self, offset_s: float) -> None:
        RealDisk().replace(self._clock, str(offset_s).encode(), sync=False)

    def clock_offset_s(self) -> float:
        return float(_read(self._clock)) if self._clock.exists() else 0.0

    def set_file_limit(self, size: int) -> None:
        RealDisk().replace(self._file_limit, str(size).encode(), sync=False)

    def set_sync_delay(self, delay_s: float) -> None:
        RealDisk().replace(self._sync_delay, str(delay_s).encode(), sync=False)

    def apply_to(self, disk: SlowDisk) -> None:
        """In the member: delay its syncs, and let its writes beyond the size that was set last fail."""
        if self._sync_delay.exists():
            disk.sync_delay_s = float(_read(self._sync_delay))
        if self._file_limit.exists():
            _, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
            resource.setrlimit(resource.RLIMIT_FSIZE, (int(_read(self._file_limit)), hard))

    def set_clients(self, outgoing: WireQuality, incoming: WireQuality) -> None:
        RealDisk().replace(self._clients, json.dumps([outgoing, incoming]).encode(), sync=False)

    def apply_to_clients(self, link: FaultyLink) -> None:
        """In the member: give the link to its clients the quality that was set last, and confirm that."""
        if self._clients.exists():
            text = _read(self._clients)
            for wire, quality in zip(link, json.loads(text), strict=True):
                wire.set(WireQuality(*quality))
            RealDisk().replace(self._clients_applied, text.encode(), sync=False)

    def has_applied_clients(self) -> bool:
        return self._clients_applied.exists() and _read(self._clients_applied) == _read(self._clients)

    def note_of(self, file: Path) -> Path:
        """The file that says up to which byte `file` is synced, and then names it."""
        return self._synced / f'{file.parent.parent.name}-{file.name}'

    def lose_unsynced(self, rng: random.Random) -> int:
        """Damage what a dead member had not synced, as a power cut may. Returns the number of unsynced bytes."""
        at_stake = 0
        for note in sorted(self._synced.iterdir()):
            size, _, name = _read(note).partition(' ')
            note.unlink()
            if name and Path(name).exists():
                at_stake += _tear(Path(name), int(size), rng)
        return at_stake


def _read(path: Path) -> str:
    return RealDisk().read(path).decode()


def _tear(path: Path, synced: int, rng: random.Random) -> int:
    """Damage a file's unsynced end, by truncating it or zeroing random sectors, and return that end's size."""
    with path.open('r+b') as file:
        end = synced + len(os.pread(file.fileno(), max(0, path.stat().st_size - synced), synced).rstrip(b'\0'))
        if end == synced:
            return 0
        if rng.random() < 0.5:
            file.truncate(rng.choice([synced, rng.randint(synced, end)]))
        else:
            for sector in range(synced - synced % SECTOR, end, SECTOR):
                start = max(sector, synced)
                if rng.random() < 0.6:
                    os.pwrite(file.fileno(), bytes(min(sector + SECTOR, end) - start), start)
    return end - synced


class _NotedFile(SlowFile):
    _disk: _Disk

    def __init__(self, path: Path, preallocate: int, mode: int, disk: _Disk) -> None:
        super().__init__(path, preallocate, mode, disk)
        self._path = path
        note = disk.controls.note_of(path)
        known = note.exists() and note.stat().st_size > 0  # then kill -9 may have left unsynced bytes in the cache
        self._note = os.open(note, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        if not known:
            self._write_note()

    def _write_note(self) -> None:
        os.pwrite(self._note, f'{self.size:016d} {self._path}'.encode(), 0)

    def sync(self) -> None:
        while self._disk.failing:
            signal.pause()
        super().sync()
        self._write_note()

    def truncate(self, size: int) -> None:
        super().truncate(size)
        self._write_note()

    def close(self) -> None:
        super().close()
        os.close(self._note)


class _Disk(SlowDisk):
    def __init__(self, controls: Controls) -> None:
        super().__init__()
        self.controls = controls
        self.failing = False
        signal.signal(POWER_FAILS, lambda *_: setattr(self, 'failing', True))

    def _open(self, path: Path, preallocate: int, mode: int) -> RealAppendFile:
        return _NotedFile(path, preallocate, mode, self)


class _Clock(RealClock):
    def __init__(self, controls: Controls) -> None:
        self._controls = controls

    def wall(self) -> datetime:
        return super().wall() + timedelta(seconds=self._controls.clock_offset_s())


class _Network(RealNetwork):
    def __init__(self, routes: Mapping[str, int], outer: int, inner: int, witness: Witness | None) -> None:
        """outer, inner: the member's port for clients, and that for all others."""
        self._routes = routes
        self._outer = outer
        self._inner = inner
        self._witness = witness
        self.clients = FaultyLink(Wire(), Wire())

    async def listen(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> RealServer:
        if port != self._outer:
            return await super().listen(factory, host, port, tls=tls)
        self._inner_server = await super().listen(factory, host, self._inner, tls=tls)  # it ends with the process
        return await super().listen(
            lambda: ClientConnection(factory(), self.clients, self._witness), host, port, tls=tls
        )

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        return await super().connect(factory, host, self._routes[str(port)], tls=tls)


def main(parent: str, directory: str, routes: str, inner: str, records: str, *flags: str) -> int:
    die_with_parent(int(parent), signal.SIGKILL)
    # The member's start is part of each measured pause, so it imports its modules as `python -m kstore` does.
    with imports.quickly():
        from kcore import process  # noqa: PLC0415
        from kstore.config import StoreConfig  # noqa: PLC0415
        from kstore.server import run  # noqa: PLC0415

    controls = Controls(Path(directory))
    disk = _Disk(controls)
    signal.signal(DISK_CHANGED, lambda *_: controls.apply_to(disk))
    controls.apply_to(disk)

    async def serve(config: StoreConfig, env: Env, ready: process.Ready) -> None:
        witness = Witness(Path(records), f'store-{config.id}', env.clock) if records else None
        net = _Network(json.loads(routes), split_address(config.listen)[1], int(inner), witness)
        asyncio.get_running_loop().add_signal_handler(CLIENTS_CHANGED, controls.apply_to_clients, net.clients)
        controls.apply_to_clients(net.clients)
        faulty = replace(env, disk=disk, clock=_Clock(controls), net=net)
        await run(config, faulty, ready, observe=witness.observe if witness else None)

    return process.main('kstore', serve, StoreConfig.load(list(flags), prog='kstore'))


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
