"""The gRPC health check, `grpc.health.v1.Health/Check`. Imports HTTP/2, so import this module late.

Source: grpc/doc/health-checking.md; the messages are those of pkg/probe/grpc/grpc.go.
"""

import asyncio

from kcore import protobuf
from kcore.env import Env
from kcore.features.gates import DEFAULT, Gates
from kcore.ip import join_address
from kcore.network.grpc.client import Channel
from kcore.network.grpc.health import CHECK, SERVING
from kcore.network.grpc.status import Code, GrpcError
from knode.pods.probes.checks import user_agent

STATUS_NAMES = {0: 'UNKNOWN', 1: 'SERVING', 2: 'NOT_SERVING', 3: 'SERVICE_UNKNOWN'}
REPLY_BYTES_MAX = 1 << 16
"""The size limit of a health check's reply. A probe with a larger reply fails."""
SHOWN_CHARS_MAX = 1 << 10
"""The most of a server's error message that goes into an event."""


async def grpc_health(
    env: Env, host: str, port: int, service: str, timeout_s: float, *, gates: Gates = DEFAULT
) -> tuple[bool, str]:
    """Run a gRPC check, which passes on SERVING. As upstream does, it reports a missing server as a timeout."""
    where = join_address(host, port)
    connected = False
    channel = Channel(where, secure=False)
    try:
        async with asyncio.timeout(timeout_s):
            await env.net.connect(lambda: channel, host, port)
            try:
                await channel.ready()
                connected = True
                status = await _status(channel, service, timeout_s, gates)
            finally:
                channel.close('the probe has ended')
    except GrpcError as e:
        text = str(e)[:SHOWN_CHARS_MAX]
        if e.code == Code.UNIMPLEMENTED:
            what = 'this server does not implement the grpc health protocol (grpc.health.v1.Health)'
            return False, f'error: {what}: {text}'
        return _failed(e.code.text, text)
    except protobuf.ProtobufError as e:
        return _failed('Internal', f'grpc: failed to unmarshal the received message: {e}')
    except OSError as e:
        if not connected:
            what = f'failed to connect service "{where}" within {timeout_s:g}s'
            return False, f'timeout: {what}: context deadline exceeded'
        if isinstance(e, TimeoutError):
            return False, f'timeout: health rpc did not complete within {timeout_s:g}s'
        return _failed('Unavailable', 'error reading from server: EOF')
    if status == SERVING:
        return True, ''
    return False, f'service unhealthy (responded with "{STATUS_NAMES.get(status, status)}")'


async def _status(channel: Channel, service: str, timeout_s: float, gates: Gates) -> int:
    metadata = (b'user-agent', user_agent(gates).encode()), (b'grpc-timeout', b'%dm' % (timeout_s * 1000))
    async with channel.call(CHECK, protobuf.message((1, service.encode())), metadata, unary=True) as call:
        status = protobuf.by_number(await call.read(REPLY_BYTES_MAX)).get(1)
    return status if isinstance(status, int) else 0


def _failed(code: str, text: str) -> tuple[bool, str]:
    return False, f'error: health rpc probe failed: rpc error: code = {code} desc = {text}'
