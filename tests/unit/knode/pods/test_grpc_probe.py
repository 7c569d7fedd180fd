"""The gRPC probe, against a server that sends prepared frames."""

import asyncio

import pytest

from kcore.network.http2 import fields, frames
from kcore.sim import World
from knode.pods.probes.grpc import grpc_health

SETTINGS = frames.settings({})
FAILED = 'error: health rpc probe failed: rpc error: code = '
EOF = FAILED + 'Unavailable desc = error reading from server: EOF'
UNREACHED = 'timeout: failed to connect service "pod:80" within 1s: context deadline exceeded'


def headers(*pairs: tuple[bytes, bytes], end: bool = False) -> bytes:
    return frames.header_frames(1, fields.encode(pairs), end=end)


def reply(message: bytes, size: int = 0) -> bytes:
    data = frames.frame(frames.DATA, 0, 1, b'\0' + (size or len(message)).to_bytes(4) + message)
    return headers((b':status', b'200')) + data + (b'' if size else headers((b'grpc-status', b'0'), end=True))


def refusal(code: bytes) -> bytes:
    return headers((b':status', b'200'), (b'grpc-status', code), (b'grpc-message', b'not%20here'), end=True)


class Server(asyncio.Protocol):
    """Greets a client at once, and answers when the request has arrived. An answer of None closes the connection."""

    def __init__(self, greeting: bytes, answer: bytes | None) -> None:
        self.greeting = greeting
        self.answer = answer
        self.received = b''

    def connection_made(self, transport) -> None:
        self.transport = transport
        transport.write(self.greeting)

    def data_received(self, data: bytes) -> None:
        self.received += data
        if b'\x0a\x04shop' in data:
            self.transport.close() if self.answer is None else self.transport.write(self.answer)


CASES = {
    'serving': (SETTINGS, reply(b'\x08\1'), ''),
    'not serving': (SETTINGS, reply(b'\x08\2'), 'service unhealthy (responded with "NOT_SERVING")'),
    'empty reply': (SETTINGS, reply(b''), 'service unhealthy (responded with "UNKNOWN")'),
    'unknown service': (SETTINGS, refusal(b'5'), FAILED + 'NotFound desc = not here'),
    'no health service': (
        SETTINGS, refusal(b'12'),
        'error: this server does not implement the grpc health protocol (grpc.health.v1.Health): not here',
    ),
    'malformed status': (SETTINGS, refusal(b'x'), FAILED + 'Unknown desc = not here'),
    'malformed reply': (
        SETTINGS, reply(b'\x08'),
        FAILED + 'Internal desc = grpc: failed to unmarshal the received message: unexpected EOF',
    ),
    'huge reply': (
        SETTINGS, reply(b'', 1 << 30),
        FAILED + 'ResourceExhausted desc = grpc: received message larger than max (65536 bytes)',
    ),
    'going away': (SETTINGS, frames.frame(frames.GOAWAY, 0, 0, bytes(8)), EOF),
    'ending': (SETTINGS, None, EOF),
    'hanging': (SETTINGS, b'', 'timeout: health rpc did not complete within 1s'),
    'silent': (b'', b'', UNREACHED),
    'no HTTP/2': (b'HTTP/1.1 400 Bad Request\r\n\r\n', b'', UNREACHED),
    'not there': (None, None, UNREACHED),
}  # fmt: skip


@pytest.mark.parametrize(('greeting', 'answer', 'message'), CASES.values(), ids=CASES)
def test_a_grpc_probe_gives_the_same_messages_as_upstream(greeting, answer, message):
    world = World(1)

    async def probe():
        if greeting is not None:
            await world.host('pod').env.net.listen(lambda: Server(greeting, answer), 'pod', 80)
        return await grpc_health(world.host('node').env, 'pod', 80, 'shop', 1)

    assert world.run(probe()) == (not message, message)


def test_a_grpc_probe_tells_the_server_its_deadline():
    world = World(1)
    server = Server(SETTINGS, reply(b'\x08\1'))

    async def probe():
        await world.host('pod').env.net.listen(lambda: server, 'pod', 80)
        await grpc_health(world.host('node').env, 'pod', 80, 'shop', 3)

    world.run(probe())
    assert fields.encode([(b'grpc-timeout', b'3000m')]) in server.received
