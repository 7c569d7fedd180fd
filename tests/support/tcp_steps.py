"""Seeded orders of writes, reads, half-closes, closes and resets, and their comparison with a direct connection.

    await compare_with_direct(seed, client, server)

`client` and `server` are the two outer sockets of a relayed connection. Each step runs on them and on a direct
connection. After a run of steps of one side, the test waits until both connections look alike from outside. Within a
run the loop gets no turn, so a relay in this process finds data and a reset together.
"""

import errno
import fcntl
import random
import socket
import struct
import termios
from dataclasses import dataclass

from tests.lab.waiting import until

SIDES = ('client', 'server')
ACTIONS = {'write': 6, 'read': 3, 'half-close': 1, 'close': 1, 'reset': 1}
"""Each action with its weight."""
WRITE_BYTES = (1, 100, 2_000, 9_000)
STEPS_MAX = 10
"""With the largest write, all that a side sends fits into the other's buffer. So a direct connection delivers it."""
_TCP_CLOSE = 7
_PEER_HAS_ENDED = {8, 9, 11, _TCP_CLOSE}
"""CLOSE_WAIT, LAST_ACK, CLOSING and CLOSE, as the first byte of TCP_INFO has them."""


@dataclass(frozen=True)
class Step:
    side: str
    action: str
    data: bytes = b''
    waits: bool = False
    """Whether the relay gets time after this step, even if the same side goes on."""

    def __repr__(self):
        return f'{self.side} {self.action}' + (f' {len(self.data)}' if self.data else '') + ' …' * self.waits


def steps_of(seed, actions=ACTIONS):
    """The steps of one connection. At their end each side that is still open reads and closes."""
    rng = random.Random(seed)
    open_sides = [*SIDES]
    side = rng.choice(SIDES)
    steps = []
    for _ in range(rng.randint(1, STEPS_MAX)):
        if side not in open_sides or rng.random() < 0.4:
            side = rng.choice(open_sides)
        [action] = rng.choices([*actions], [*actions.values()])
        data = rng.randbytes(rng.choice(WRITE_BYTES)) if action == 'write' else b''
        steps.append(Step(side, action, data, waits=rng.random() < 0.3))
        if action in {'close', 'reset'}:
            open_sides.remove(side)
        if not open_sides:
            break
    return steps + [Step(side, action) for side in open_sides for action in ('read', 'close')]


def reset(sock):
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    sock.close()


def direct_connection():
    """The client's and the server's socket of a connection on loopback."""
    with socket.create_server(('127.0.0.1', 0)) as listener:
        return socket.create_connection(listener.getsockname()), listener.accept()[0]


class Side:
    """One program's socket."""

    def __init__(self, sock):
        self.sock = sock
        self.has_ended = False
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    @property
    def is_closed(self):
        return self.sock.fileno() < 0

    def look(self):
        """What a program could find out, without reading: the unread bytes, and what the peer has done."""
        if self.is_closed:
            return None
        [unread] = struct.unpack('i', fcntl.ioctl(self.sock, termios.FIONREAD, bytes(4)))
        [state] = self.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)
        if state == _TCP_CLOSE and not self.has_ended:
            return unread, 'reset'
        return unread, 'ended' if state in _PEER_HAS_ENDED else 'open'

    def run(self, step):
        """Do the step, and return what the program sees of it."""
        try:
            if step.action == 'write':
                return self.sock.send(step.data, socket.MSG_NOSIGNAL)
            if step.action == 'read':
                return self._read()
            if step.action == 'half-close':
                self.has_ended = True
                return self.sock.shutdown(socket.SHUT_WR)
        except OSError as e:
            return errno.errorcode[e.errno]
        return reset(self.sock) if step.action == 'reset' else self.sock.close()

    def _read(self):
        """All unread bytes, and what stopped the reading."""
        found = b''
        try:
            while data := self.sock.recv(1 << 16):
                found += data
        except OSError as e:
            return found, errno.errorcode[e.errno]
        return found, 'end'


async def compare_with_direct(seed, client, server, *, within_s=20):
    """Run the steps of this seed, and fail if a program could tell the connection from a direct one. Closes both."""
    __tracebackhide__ = True
    steps = steps_of(seed)
    relayed = dict(zip(SIDES, map(Side, (client, server)), strict=True))
    direct = dict(zip(SIDES, map(Side, direct_connection()), strict=True))

    def looks():
        return {'relayed': [relayed[side].look() for side in SIDES], 'direct': [direct[side].look() for side in SIDES]}

    try:
        for number, (step, following) in enumerate(zip(steps, [*steps[1:], None], strict=True)):
            where = f'seed {seed}, step {number + 1} of {steps}'
            assert relayed[step.side].run(step) == direct[step.side].run(step), where
            # A closed peer answers data with a reset. Only on loopback does that come before the next step.
            expects_answer = any(side.is_closed for side in direct.values())
            if step.waits or expects_answer or following is None or following.side != step.side:
                alike = lambda seen: seen['relayed'] == seen['direct']  # noqa: E731
                await until(looks, alike, every_s=0, within_s=within_s, what=where)
    finally:
        for side in (*relayed.values(), *direct.values()):
            side.sock.close()
