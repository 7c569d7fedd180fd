"""A plain client of one member: it encodes and decodes, and neither retries nor reconnects."""

import ssl
from typing import Any

from kcore.env import Env
from kcore.etcd.methods import METHODS, Method
from kcore.ip import join_address
from kcore.network.grpc.client import Channel, ClientCall
from kcore.network.grpc.status import Ended


class StreamingCall:
    """A streaming call. `async for` reads its responses until the server ends it without an error."""

    def __init__(self, method: Method, call: ClientCall) -> None:
        self._method = method
        self.call = call
        self.close_send = call.close_send
        self.cancel = call.cancel

    def send(self, request: Any = None, /, **fields: Any) -> None:
        self.call.send(_encode(self._method, request, fields), last=not self._method.streams_requests)

    async def read(self) -> Any:
        """The next response. Raises GrpcError, OSError."""
        return self._method.response.FromString(await self.call.read())

    def __aiter__(self) -> StreamingCall:
        return self

    async def __anext__(self) -> Any:
        try:
            return await self.read()
        except Ended:
            raise StopAsyncIteration from None


class Client:
    """A gRPC client of one etcd member. Calls take a name from `METHODS`, and a request message or its fields."""

    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self.metadata: dict[bytes, bytes] = {}

    @staticmethod
    async def connect(env: Env, host: str, port: int, *, tls: ssl.SSLContext | None = None) -> Client:
        """Open a connection to a member, and return its client. Raises OSError."""
        if tls is not None:
            tls.set_alpn_protocols(['h2'])
        channel = Channel(join_address(host, port), secure=tls is not None)
        await env.net.connect(lambda: channel, host, port, tls=tls)
        try:
            await channel.ready()
        except BaseException:
            channel.close('the server has not answered')
            raise
        return Client(channel)

    async def call(self, name: str, request: Any = None, /, **fields: Any) -> Any:
        """Make a unary call. Raises GrpcError, OSError."""
        method = METHODS[name]
        reply = await self.channel.unary(method.path, _encode(method, request, fields), tuple(self.metadata.items()))
        return method.response.FromString(reply)

    def stream(self, name: str) -> StreamingCall:
        """Begin a streaming call. Raises OSError."""
        return StreamingCall(METHODS[name], self.channel.open(METHODS[name].path, tuple(self.metadata.items())))

    def close(self) -> None:
        self.channel.close('the client was closed')


def _encode(method: Method, request: Any, fields: dict[str, Any]) -> bytes:
    encoded: bytes = (method.request(**fields) if request is None else request).SerializeToString()
    return encoded
