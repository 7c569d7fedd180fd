"""Snapshots on their way: what the receiver stores, refuses and survives."""

import asyncio
import errno
import itertools
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcore.sim import SimDisk, World
from kcore.tasks import stop
from kstore.raft.errors import LogCorrupt
from kstore.raft.messages import ConfState, Message, MessageType, SnapshotMeta
from kstore.replication import snapshot
from kstore.replication.snapshot import Receiver, Sender, SnapshotFiles

META = SnapshotMeta(7, 2, ConfState((1, 2, 3)))
DIRECTORY = Path('/snap')


def chunk(n: int, data: bytes, *, last: bool = False, meta: SnapshotMeta = META, term: int = 2) -> Message:
    return Message(MessageType.SNAPSHOT, 2, 1, term, index=n, context=data, snapshot=meta, hint=int(last))


def receiver() -> tuple[Receiver, SnapshotFiles, SimDisk]:
    disk = SimDisk(random.Random(1))
    files = SnapshotFiles(DIRECTORY, disk)
    return Receiver(files), files, disk


async def stored(files: SnapshotFiles) -> bytes:
    complete = files.completed()
    assert complete is not None
    return b''.join([c async for c in files.chunks(*complete)])


def test_a_snapshot_waits_for_a_free_descriptor(monkeypatch: pytest.MonkeyPatch) -> None:
    take, files, disk = receiver()
    calls = itertools.count()

    def failing_at_times(real):
        def call(*arguments):
            if next(calls) % 3 == 0:
                raise OSError(errno.EMFILE, 'Too many open files')
            return real(*arguments)

        return call

    monkeypatch.setattr(disk, 'replace', failing_at_times(disk.replace))

    async def main() -> None:
        assert [(await take.take(chunk(n, b'ab', last=n == 2)))[1] for n in range(3)] == [False, False, True]
        assert await stored(files) == b'ababab'

    World(1).run(main())


def test_chunks_that_come_twice_late_or_out_of_order_make_one_snapshot() -> None:
    take, files, _ = receiver()

    async def main() -> None:
        wanted = []
        for n, data in ((1, b'b'), (0, b'a'), (0, b'a'), (2, b'c'), (1, b'b'), (0, b'a'), (2, b'c')):
            answer, complete = await take.take(chunk(n, data, last=n == 2))
            wanted.append(answer.index)
            assert complete == (len(wanted) == 7)
        assert wanted == [0, 1, 1, 1, 2, 2, 3]
        assert await stored(files) == b'abc'

    World(1).run(main())


def test_a_newer_stream_replaces_an_unfinished_one() -> None:
    take, files, _ = receiver()
    newer = META._replace(index=9)

    async def main() -> None:
        await take.take(chunk(0, b'old'))
        await take.take(chunk(0, b'new', last=True, meta=newer, term=3))
        assert await stored(files) == b'new'
        answer, _ = await take.take(chunk(1, b'old'))
        assert answer.index == 0

    World(1).run(main())


def test_an_oversized_chunk_and_an_endless_snapshot_are_not_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot, 'CHUNKS_MAX', 2)
    monkeypatch.setattr(snapshot, 'CHUNK_BYTES_MAX', 10)
    take, _, disk = receiver()

    async def main() -> None:
        answers = [(await take.take(chunk(n, data)))[0].index for n, data in ((0, b'x' * 11), (0, b'a'), (1, b'b'))]
        assert answers == [0, 1, 2]
        assert (await take.take(chunk(2, b'c', last=True)))[0].index == 2
        assert len(disk.listdir(DIRECTORY)) == 2

    World(1).run(main())


def test_a_sender_gives_up_on_an_endless_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot, 'CHUNKS_MAX', 5)
    sent: list[Message] = []

    async def endless() -> AsyncIterator[bytes]:
        while True:
            yield b'x'

    async def main() -> None:
        sender = Sender(chunk(0, b''), META, sent.extend)

        def answered(messages: list[Message]) -> None:
            sent.extend(messages)
            loop = asyncio.get_running_loop()
            loop.call_soon(sender.answer, chunk(messages[-1].index + 1, b''))

        sender = Sender(chunk(0, b''), META, answered)
        assert not await sender.run(endless())
        assert len(sent) == 5

    World(1).run(main())


def test_a_crash_in_any_step_leaves_a_whole_snapshot_or_none() -> None:
    for steps in range(4):
        take, files, disk = receiver()

        async def main(take: Receiver = take, steps: int = steps) -> None:
            for n in range(steps):
                await take.take(chunk(n, b'%d' % n, last=n == 2))

        World(1).run(main())
        disk.crash()
        assert (files.completed() is not None) == (steps == 3)


@settings(max_examples=200, deadline=None)
@given(st.binary(max_size=200), st.sampled_from(['00000000000000000007.meta', '00000000000000000007-00000000.chunk']))
def test_arbitrary_bytes_in_the_files_are_refused(noise: bytes, name: str) -> None:
    take, files, disk = receiver()

    async def main() -> None:
        await take.take(chunk(0, b'data', last=True))
        whole = disk.read(DIRECTORY / name)
        disk.replace(DIRECTORY / name, noise)
        try:
            assert await stored(files) == b'data'
            assert noise == whole
        except LogCorrupt:
            assert noise != whole

    World(1).run(main())


def test_the_error_for_a_missing_chunk_names_it_and_the_remedy() -> None:
    take, files, disk = receiver()

    async def main() -> None:
        await take.take(chunk(0, b'data', last=True))
        disk.remove(DIRECTORY / '00000000000000000007-00000000.chunk')
        with pytest.raises(LogCorrupt, match=r'-00000000\.chunk is missing'):
            await stored(files)

    World(1).run(main())


PIECES = [b'%d' % n for n in range(snapshot.WINDOW + 3)]


class Transfer:
    """A sender and a receiver of `PIECES`. After `messages` in either direction, their link breaks for a moment."""

    def __init__(self, messages: int, *, restarts: bool) -> None:
        """restarts: whether the receiver also restarts then, and so forgets all but its files."""
        self.receiver, self.files, self.disk = receiver()
        self.left = messages
        self.restarts = restarts
        self.wire: asyncio.Queue[Message] = asyncio.Queue()
        self.completions = 0

    async def attempt(self) -> bool:
        async def pieces() -> AsyncIterator[bytes]:
            for piece in PIECES:
                yield piece

        sender = Sender(chunk(0, b''), META, lambda messages: [*map(self.wire.put_nowait, messages)])
        carrier = asyncio.ensure_future(self._carry(sender))
        is_sent = await sender.run(pieces())
        await stop(carrier)
        return is_sent

    async def _carry(self, sender: Sender) -> None:
        while True:
            message = await self.wire.get()
            if message.type == MessageType.SNAPSHOT_RESP:
                sender.answer(message)
            else:
                answer, is_complete = await self.receiver.take(message)
                self.completions += is_complete
                self.wire.put_nowait(answer)
            self.left -= 1
            if self.left == 0:
                await self._break()

    async def _break(self) -> None:
        await asyncio.sleep(0.1)
        while not self.wire.empty():
            self.wire.get_nowait()
        if self.restarts:
            self.disk.crash()
            self.receiver = Receiver(self.files)


@pytest.mark.parametrize(('restarts', 'attempts_max'), [(False, 1), (True, 2)], ids=['link', 'receiver'])
def test_a_transfer_that_breaks_after_any_message_stores_the_same_snapshot(restarts: bool, attempts_max: int) -> None:
    async def main() -> None:
        for messages in range(1, 2 * len(PIECES) + 1):
            began = asyncio.get_running_loop().time()
            transfer = Transfer(messages, restarts=restarts)
            attempts = 1
            while not await transfer.attempt():
                attempts += 1
                assert attempts <= attempts_max, messages
            assert await stored(transfer.files) == b''.join(PIECES), messages
            assert 1 <= transfer.completions <= attempts_max, messages
            assert asyncio.get_running_loop().time() - began < 3 * snapshot.ANSWER_S, messages

    World(1).run(main())


def test_a_snapshot_does_not_wait_for_a_disk_that_fails() -> None:
    _, files, _ = receiver()
    errors = [OSError(errno.ENFILE, 'no descriptor'), OSError(errno.EIO, 'bad disk')]

    def write() -> None:
        if errors:
            raise errors.pop(0)

    with pytest.raises(OSError, match='bad disk'):
        World(1).run(files.offload(write))
