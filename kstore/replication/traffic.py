"""Messages between the Raft core and its peers. Most pass straight through; snapshots become streams of chunks.

The core treats a snapshot as one message. This module streams the state machine's contents for an outgoing one, and
shows the core an incoming one only after all its chunks are on disk. `snapshot.py` has the chunk protocol.

Irreversible: a snapshot replaces state and log only if it is complete on disk, comes from the leader of this term, lies
beyond the commit index, and the log lacks its last entry. A restart repeats an interrupted install. Its files are
deleted once the state holds it and the log's mark is synced, or if the log had its last entry already.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from typing import NoReturn

import structlog

from kcore import tasks
from kcore.env import is_full
from kstore.raft.core import RaftCore
from kstore.raft.errors import LogCorrupt
from kstore.raft.messages import Message, MessageType, SnapshotMeta
from kstore.replication.applier import Applier
from kstore.replication.ports import Fsm, Transport
from kstore.replication.recovery import install_snapshot
from kstore.replication.snapshot import Receiver, Sender, SnapshotFiles

log = structlog.get_logger('kstore.node')

CHUNKS_WAITING_MAX = 64
"""Snapshot chunks waiting for the disk; more are dropped and requested again."""


class Traffic:
    """The incoming and outgoing messages of one node."""

    def __init__(
        self, transport: Transport, files: SnapshotFiles, fsm: Fsm, applier: Applier, wake: Callable[[], None]
    ) -> None:
        """`wake` schedules an iteration of the node."""
        self._transport = transport
        self._files = files
        self._fsm = fsm
        self._applier = applier
        self._wake = wake
        self._group: asyncio.TaskGroup | None = None
        self._senders: dict[int, Sender] = {}
        self._receiver = Receiver(files)
        self._chunks: asyncio.Queue[Message] = asyncio.Queue(CHUNKS_WAITING_MAX)
        self.installing = False
        """The core has accepted a snapshot that is not in the log yet. Its files must stay."""

    def start(self, core: RaftCore, group: asyncio.TaskGroup) -> None:
        """Run all snapshot transfers as tasks of `group`."""
        self._group = group
        tasks.start_essential(group, 'raft snapshots', self._store_chunks(core))

    # -- outgoing ------------------------------------------------------------------------------------------------

    def send(self, core: RaftCore, messages: Sequence[Message]) -> None:
        plain = []
        for m in messages:
            if m.type == MessageType.SNAPSHOT:
                self._send_snapshot(core, m)
            else:
                plain.append(m)
        self._transport.send(plain)

    def _send_snapshot(self, core: RaftCore, m: Message) -> None:
        if self._group is None:
            return
        if m.to in self._senders:
            self._senders[m.to].end_if_before(m.term)  # the core then asks again
            return
        self._applier.apply()  # the core counts every entry that it has handed out as applied
        if self._applier.committed:  # a long command is under way; the core asks again after a heartbeat
            core.report_snapshot(m.to, ok=False)
            self._wake()
            return
        meta = SnapshotMeta(core.log.applied, core.log.term(core.log.applied), core.conf)
        sender = self._senders[m.to] = Sender(m, meta, self._transport.send)
        tasks.start(self._group, f'raft snapshot to {m.to}', self._stream(core, m.to, sender, self._fsm.snapshot()))

    async def _stream(self, core: RaftCore, peer: int, sender: Sender, chunks: AsyncIterator[bytes]) -> None:
        log.info('snapshot stream started', peer=peer)
        ok = False
        try:
            ok = await sender.run(chunks)
        except (OSError, ValueError) as e:
            log.warning('snapshot stream failed', peer=peer, err=str(e))
        finally:
            del self._senders[peer]
            if isinstance(chunks, AsyncGenerator):
                await chunks.aclose()
        log.info('snapshot stream ended', peer=peer, ok=ok)
        core.report_snapshot(peer, ok=ok)
        self._wake()

    # -- incoming ------------------------------------------------------------------------------------------------

    @property
    def incoming_index(self) -> int:
        """The index of the snapshot that is being received or installed; 0 without one."""
        return self._receiver.index

    @property
    def chunk_waited_s(self) -> float:
        """For how long a snapshot's chunk has waited for a disk that hangs or is full."""
        return self._receiver.waited_s(self._fsm.applied_index)

    def deliver(self, core: RaftCore, messages: Sequence[Message], *, disk_full: bool) -> None:
        for m in messages:
            if disk_full and m.type in (MessageType.APPEND, MessageType.SNAPSHOT):
                continue  # it cannot be stored; the leader sends it again
            if m.type == MessageType.SNAPSHOT:
                if m.snapshot is not None and m.term == core.term:
                    core.report_traffic(m.frm)
                    with contextlib.suppress(asyncio.QueueFull):
                        self._chunks.put_nowait(m)
            elif m.type == MessageType.SNAPSHOT_RESP:
                sender = self._senders.get(m.frm)
                if sender is not None:
                    core.report_traffic(m.frm)
                    sender.answer(m)
            else:
                core.step(m)

    async def _store_chunks(self, core: RaftCore) -> NoReturn:
        while True:
            m = await self._chunks.get()
            if self.installing:
                continue  # a newer stream started too early; the leader repeats it if it is still needed
            try:
                answer, complete = await self._receiver.take(m)
            except OSError as e:
                if not is_full(e):
                    raise
                log.warning('snapshot chunk refused', index=m.index, err=str(e))
                continue  # the sender retries
            self._transport.send((answer,))
            if complete:
                epoch = core.log.epoch
                core.step(m._replace(index=0, context=b'', hint=0))
                self._wake()
                self.installing = core.log.epoch != epoch
                if not self.installing:  # the local log already contains the snapshot's last entry
                    await self.discard_received()

    async def install_received(self, meta: SnapshotMeta) -> None:
        """Replace the state machine's contents with the snapshot that the core has accepted."""
        self._wake()
        await self._applier.drained()
        complete = await self._files.offload(self._files.completed)
        if complete is None or complete[0] != meta:
            raise LogCorrupt(f'snapshot {meta.index} was announced, but its files are not there')
        await install_snapshot(self._fsm, self._files, *complete)

    async def discard_received(self) -> None:
        """Delete the snapshot's files and accept a new stream."""
        await self._files.offload(self._files.clear)
        self._receiver.reset()
        self.installing = False
