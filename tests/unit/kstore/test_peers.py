"""What leaves on a link to a peer, and when."""

import asyncio
from typing import Any

import pytest

from kcore.env import Env
from kstore.raft.marks import LogMark
from kstore.raft.messages import Entry, Message, MessageType
from kstore.replication.peers import PEER_BUFFER_BYTES_MAX, PeerLink, Peers
from kstore.wire import FrameReader, Hello, Peer, Role, unpack

HELLO = Hello(Role.PEER, 1, 1)


class Pipe(asyncio.Transport):
    """A transport that records the written frames."""

    def __init__(self) -> None:
        super().__init__()
        self._reader = FrameReader()
        self.frames: list[Any] = []

    def write(self, data: Any) -> None:
        self.frames += map(unpack, self._reader.feed(bytes(data)))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def get_write_buffer_size(self) -> int:
        return 0


def append(commit: int, *entries: Entry, index: int = 4, term: int = 1) -> Message:
    return Message(MessageType.APPEND, 2, 1, term, index=index, log_term=1, commit=commit, entries=entries)


@pytest.fixture
async def pipe() -> Pipe:
    return Pipe()


@pytest.fixture
async def peers(env: Env, pipe: Pipe) -> Peers:
    """A `Peers` with a link to member 2."""
    link = PeerLink(HELLO, 2)
    link.connection_made(pipe)
    pipe.frames.clear()
    found = Peers(HELLO, {}, env)
    found._links[2] = link
    return found


def sent(pipe: Pipe) -> list[Message]:
    found = []
    for kind, items in pipe.frames:
        assert kind == Peer.RAFT
        found += map(Message.from_wire, items)
    return found


async def test_log_entries_are_sent_to_a_peer_at_once(peers: Peers, pipe: Pipe):
    message = append(4, Entry(1, 5, 0, b'x'))
    peers.send([message])
    assert sent(pipe) == [message]


@pytest.mark.parametrize('verb', ['forward', 'answer'])
async def test_large_forwarded_requests_fit_their_frames_and_stop_at_a_full_link(peers: Peers, pipe: Pipe, verb: str):
    peers._links[2].data_received(Hello(Role.PEER, 1, 2).encode())
    send = getattr(peers, verb)
    for number in range(34):
        send(2, [number, bytes(1 << 20)])
    pipe.get_write_buffer_size = lambda: PEER_BUFFER_BYTES_MAX + 1
    assert not send(2, [34, b''])
    await asyncio.sleep(0)
    assert [item[0] for _, items in pipe.frames for item in items] == list(range(34))


async def test_a_mark_is_sent_only_on_a_link_that_is_accepted_open_and_not_full(peers: Peers, pipe: Pipe):
    link = peers._links[2]
    link.send_mark(LogMark(1, 1, 0))
    link.data_received(Hello(Role.PEER, 1, 2).encode())
    link.send_mark(LogMark(2, 1, 0))
    pipe.get_write_buffer_size = lambda: PEER_BUFFER_BYTES_MAX + 1
    link.send_mark(LogMark(3, 1, 0))
    link.connection_lost(None)
    link.send_mark(LogMark(4, 1, 0))
    assert pipe.frames == [[Peer.MARK, [2, 1, 0]]]
