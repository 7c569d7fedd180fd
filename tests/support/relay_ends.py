"""Checks of how a relay ends a connection, for relays that are not transparent. See also `tcp_steps`.

Each takes the two outer sockets of a relayed connection, and closes them.
"""

import asyncio
import contextlib
import fcntl
import random
import socket
import struct
import termios

from tests.lab.waiting import WITHIN_S, until
from tests.support.tcp_steps import SIDES, Side, reset, steps_of

QUIET_LOOKS = 20
"""A flood counts as stalled when so many attempts in a row have sent nothing."""


async def accept(listener):
    listener.setblocking(False)
    async with asyncio.timeout(WITHIN_S):
        return (await asyncio.get_running_loop().sock_accept(listener))[0]


async def read_head(sock):
    """Read the head of an HTTP message, and nothing after it."""
    sock.setblocking(False)
    head = b''
    async with asyncio.timeout(WITHIN_S):
        while not head.endswith(b'\r\n\r\n'):
            byte = await asyncio.get_running_loop().sock_recv(sock, 1)
            assert byte, head
            head += byte
    return head


async def read_to_end(sock):
    """All remaining bytes, and whether `close` or `reset` has followed them."""
    found = bytearray()

    def ending():
        try:
            while data := sock.recv(1 << 20):
                found.extend(data)
        except BlockingIOError:
            return None
        except ConnectionResetError:
            return 'reset'
        return 'close'

    end = await until(ending, every_s=0, what='the end of the connection')
    return bytes(found), end


async def until_refused(sock):
    """Wait until the relay has closed its socket, so that writes fail."""

    def is_refused():
        try:
            with contextlib.suppress(BlockingIOError):
                sock.send(b'x', socket.MSG_NOSIGNAL)
        except ConnectionError:
            return True
        return False

    await until(is_refused, every_s=0, what='a failed write')


async def check_first_end_ends_both(seed, client, server, *, passes_resets=False):
    """Run the steps of this seed up to the first half-close, close or reset.

    Each open side must then get all that was written, and the end. A reset becomes a close unless `passes_resets`.
    """
    steps = steps_of(seed)
    sides = dict(zip(SIDES, map(Side, (client, server)), strict=True))
    other = dict(zip(SIDES, reversed(SIDES), strict=True))
    unread = dict.fromkeys(SIDES, b'')
    where = f'seed {seed}: {steps}'

    def have_arrived():
        return all(sides[name].look() == (len(unread[name]), 'open') for name in SIDES)

    with client, server:
        for before, step in zip([steps[0], *steps], steps, strict=False):
            if before.waits or before.side != step.side:
                await until(have_arrived, every_s=0, what=where)
            seen = sides[step.side].run(step)
            if step.action == 'write':
                unread[other[step.side]] += step.data
            elif step.action == 'read':
                assert seen == (unread[step.side], 'EAGAIN'), where
                unread[step.side] = b''
            else:
                break
        is_reset = step.action == 'reset' or (step.action == 'close' and unread[step.side])
        end = 'reset' if is_reset and passes_resets else 'close'
        for name, side in sides.items():
            if not side.is_closed:
                assert await read_to_end(side.sock) == (unread[name], end), where
        await until_refused(sides[other[step.side]].sock)


async def flood(sock, data):
    """Send `data` again and again until the connection takes no more. Returns the number of bytes."""
    sock.setblocking(False)
    sent = quiet = 0

    def is_stalled():
        nonlocal sent, quiet
        quiet += 1
        with contextlib.suppress(BlockingIOError):
            while True:
                sent += sock.send(data[sent % len(data) :])
                quiet = 0
        return quiet >= QUIET_LOOKS

    await until(is_stalled, every_s=0.001, what='a full connection')
    return sent


async def check_backlog_is_delivered(sender, receiver):
    """Both sides write until all buffers are full, and the sender resets. What the relay has taken must arrive."""
    data = random.Random(0).randbytes(1 << 16)
    with sender, receiver:
        await flood(receiver, data)
        sent = await flood(sender, data)
        [unacknowledged] = struct.unpack('i', fcntl.ioctl(sender, termios.TIOCOUTQ, bytes(4)))
        reset(sender)
        found, _ = await read_to_end(receiver)
        assert len(found) >= sent - unacknowledged
        is_intact = (data * (len(found) // len(data) + 1)).startswith(found)
        assert is_intact
        await until_refused(receiver)
