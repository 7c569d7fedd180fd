"""Snapshots on their way from a leader to a follower that fell behind the log.

The sender streams the state machine's own chunks, numbered, a few at a time; the receiver answers with the number it
wants next. After a silence the sender only asks for that number, because on a slow link the chunks may still be on
their way. The question travels behind them, so its answer shows which are lost.

Received chunks are kept as files beside the log: `<index>-<n>.chunk` (CRC-32 and bytes), and, when all are there,
`<index>.meta`. The files stay until state machine and log both stand on the snapshot, so that a crash in the middle can
finish the work from them.
"""

import asyncio
import zlib
from collections import deque
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import msgpack
import structlog

from kcore.env import Disk
from kcore.env.disk import is_out_of_files
from kstore.raft.errors import LogCorrupt
from kstore.raft.messages import Message, MessageType, SnapshotMeta

log = structlog.get_logger('kstore.snapshot')


WINDOW = 4
"""The most chunks that are sent but not acknowledged. A receiver drops chunks that come out of order."""
CHUNKS_MAX = 1 << 20
"""Chunks of one snapshot; the sender gives up and the receiver takes no more (half a terabyte at the usual size)."""
CHUNK_BYTES_MAX = 1 << 20
"""The size limit of a snapshot chunk. No member sends a larger one, so it is not stored."""
ANSWER_S = 1.0
"""How long a sender waits for an acknowledgement before it asks which chunk is wanted."""
TRIES = 30
"""The timeouts in a row after which a snapshot transfer is given up. The leader probes the follower again later."""
OPEN_RETRY_S = 0.5
"""The pause before a file is opened again, for which no descriptor was free."""
_QUESTION = CHUNKS_MAX
"""The number of a chunk that only asks. No release stores it."""
_CRC_BYTES = 4


class SnapshotFiles:
    """The snapshot directory of one member. The plain methods block, and can be repeated."""

    def __init__(self, directory: Path, disk: Disk) -> None:
        self._directory = directory
        self.disk = disk

    async def offload[T](self, call: Callable[..., T], *arguments: object) -> T:
        """Run a method off the event loop, and wait for as long as no descriptor is free. Raises OSError."""
        while True:
            try:
                return await self.disk.offload(call, *arguments)
            except OSError as e:
                if not is_out_of_files(e):
                    raise
                log.warning('snapshot waits for a free descriptor', err=str(e))
            await asyncio.sleep(OPEN_RETRY_S)

    def clear(self) -> None:
        """Remove everything, the completed marker first."""
        for name in sorted(self.disk.listdir(self._directory), key=lambda n: not n.endswith('.meta')):
            self.disk.remove(self._directory / name)

    def put(self, index: int, n: int, chunk: bytes) -> None:
        """Store chunk `n` durably."""
        self.disk.mkdir(self._directory)
        self.disk.replace(self._chunk(index, n), zlib.crc32(chunk).to_bytes(_CRC_BYTES, 'big') + chunk)

    def complete(self, meta: SnapshotMeta, chunks: int) -> None:
        """Write the marker which says that all `chunks` of the snapshot are stored."""
        body = msgpack.packb((meta, chunks))
        self.disk.replace(self._meta(meta.index), zlib.crc32(body).to_bytes(_CRC_BYTES, 'big') + body)

    def completed(self) -> tuple[SnapshotMeta, int] | None:
        """The newest complete snapshot and its number of chunks. Raises LogCorrupt when it is damaged."""
        names = [n for n in self.disk.listdir(self._directory) if n.endswith('.meta')]
        if not names:
            return None
        body = self._checked(self._directory / names[-1])
        try:
            meta, chunks = msgpack.unpackb(body, use_list=False)
            return SnapshotMeta.from_wire(meta), int(chunks)
        except (TypeError, ValueError, msgpack.exceptions.UnpackException) as e:
            raise LogCorrupt(f'{self._directory / names[-1]}: {e}') from None

    async def chunks(self, meta: SnapshotMeta, count: int) -> AsyncIterator[bytes]:
        """The stored chunks in order. Raises LogCorrupt when one is damaged."""
        for n in range(count):
            yield await self.offload(self._checked, self._chunk(meta.index, n))

    def _checked(self, path: Path) -> bytes:
        try:
            data = self.disk.read(path)
        except FileNotFoundError:
            raise LogCorrupt(f'{path} is missing') from None
        if zlib.crc32(data[_CRC_BYTES:]).to_bytes(_CRC_BYTES, 'big') != data[:_CRC_BYTES]:
            raise LogCorrupt(f'{path} does not match its checksum')
        return data[_CRC_BYTES:]

    def _chunk(self, index: int, n: int) -> Path:
        return self._directory / f'{index:020d}-{n:08d}.chunk'

    def _meta(self, index: int) -> Path:
        return self._directory / f'{index:020d}.meta'


class Receiver:
    """Receives a snapshot in numbered chunks, and answers with the next number.

    A newer transfer replaces an older one.
    """

    def __init__(self, files: SnapshotFiles) -> None:
        self._files = files
        self._stream: tuple[int, int, SnapshotMeta] | None = None
        self._next = 0
        self._done = False
        self._waiting: tuple[int, float] | None = None
        """The index of a snapshot that waits for the disk, and since when. A write that fails does not end the wait."""

    def waited_s(self, applied: int) -> float:
        """For how long the disk has held up a snapshot that is newer than the entry `applied`."""
        if self._waiting is None or self._waiting[0] <= applied:
            return 0.0
        return asyncio.get_running_loop().time() - self._waiting[1]

    async def _store(self, meta: SnapshotMeta, call: Callable[..., None], *arguments: object) -> None:
        if self._waiting is None or self._waiting[0] != meta.index:
            self._waiting = meta.index, asyncio.get_running_loop().time()
        await self._files.offload(call, *arguments)
        self._waiting = None

    @property
    def index(self) -> int:
        """The index of the current stream's snapshot; 0 without one."""
        return 0 if self._stream is None else self._stream[2].index

    async def take(self, m: Message) -> tuple[Message, bool]:
        """Store one chunk. Returns the answer, and whether the snapshot became complete by it. Raises OSError."""
        assert m.snapshot is not None
        stream = (m.frm, m.term, m.snapshot)
        if stream != self._stream and m.index == 0:
            await self._store(m.snapshot, self._files.clear)
            self._stream = stream
            self._next = 0
            self._done = False
        became_complete = False
        sound = m.index < CHUNKS_MAX and len(m.context) <= CHUNK_BYTES_MAX
        if sound and stream == self._stream and m.index == self._next and not self._done:
            await self._store(m.snapshot, self._files.put, m.snapshot.index, m.index, m.context)
            self._next += 1
            if m.hint:
                await self._store(m.snapshot, self._files.complete, m.snapshot, self._next)
                self._done = became_complete = True
        wanted = self._next if stream == self._stream else 0
        answer = Message(MessageType.SNAPSHOT_RESP, m.frm, m.to, m.term, index=wanted, seq=m.seq, snapshot=m.snapshot)
        return answer, became_complete

    def reset(self) -> None:
        """Forget the current stream, after its snapshot was installed or refused."""
        self._stream = None


class Sender:
    """Sends one snapshot to one follower, in chunks."""

    def __init__(self, first: Message, meta: SnapshotMeta, send: Callable[[list[Message]], None]) -> None:
        """`first` is the core's SNAPSHOT message, addressed to the follower."""
        self._first = first._replace(snapshot=meta)
        self._meta = meta
        self._send = send
        self._window: deque[Message] = deque()
        self._wanted = 0
        self._answered = asyncio.Event()
        self._sendings = 0
        """How often chunks were sent. A question carries it, so that its answer says nothing about later chunks."""
        self._is_futile = False

    def answer(self, m: Message) -> None:
        """Take a SNAPSHOT_RESP, which names the next chunk that the follower wants."""
        if m.snapshot != self._meta:
            return
        if m.index > self._wanted:
            self._wanted = m.index
            self._answered.set()
        elif m.seq == self._sendings and m.index == self._wanted:
            self._send_chunks(list(self._window))
        elif m.seq == self._sendings:  # the follower has restarted, and wants chunks that are gone
            self._end()

    def end_if_before(self, term: int) -> None:
        """Give up a transfer of an earlier term, which the follower ignores."""
        if self._first.term < term:
            self._end()

    def _end(self) -> None:
        self._is_futile = True
        self._answered.set()

    def _send_chunks(self, chunks: list[Message]) -> None:
        self._sendings += 1
        self._send(chunks)

    async def run(self, chunks: AsyncIterator[bytes]) -> bool:
        """Send the chunks, and return whether the follower has received all of them."""
        silences = 0
        sent = 0
        ended = False
        ahead = await anext(chunks, b'')
        while not (ended and self._wanted >= sent):
            while not ended and len(self._window) < WINDOW:
                if sent >= CHUNKS_MAX:
                    log.error('snapshot too long', chunks=sent, index=self._meta.index)
                    return False
                following = await anext(chunks, None)
                ended = following is None
                m = self._first._replace(index=sent, context=ahead, hint=int(ended))
                self._window.append(m)
                self._send_chunks([m])
                sent += 1
                ahead = following or b''
            try:
                async with asyncio.timeout(ANSWER_S):
                    await self._answered.wait()
                silences = 0
            except TimeoutError:
                silences += 1
                self._send([self._first._replace(index=_QUESTION, seq=self._sendings)])
            if self._is_futile or silences >= TRIES:
                return False
            self._answered.clear()
            while self._window and self._window[0].index < self._wanted:
                self._window.popleft()
        return True
