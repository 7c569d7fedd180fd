"""Calls to a plugin's Unix socket, and the messages of the two gRPC services behind it.

Source: container-storage-interface/spec csi.proto; k8s.io/kubelet pkg/apis/pluginregistration/v1/api.proto.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from kcore import protobuf
from knode.node.errors import os_text
from knode.pods.csi.errors import CsiError
from knode.runtime.node_root import NodeRoot

if TYPE_CHECKING:
    from kcore.network.grpc.client import Channel

REGISTRATION = '/pluginregistration.Registration/'
NODE = '/csi.v1.Node/'
STAGE_UNSTAGE = 1
EXPAND_VOLUME = 3
SINGLE_NODE_MULTI_WRITER = 5
VOLUME_MOUNT_GROUP = 6
REPLY_BYTES_MAX = 1 << 20


@dataclass(frozen=True, slots=True)
class PluginInfo:
    """A plugin's answer to the registration call GetInfo."""

    kind: str
    name: str
    endpoint: str
    versions: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """A CSI driver's answer to NodeGetInfo."""

    node_id: str
    volumes_max: int
    """The most volumes of the driver that the node can have; 0 for no limit."""
    topology: Mapping[str, str]


@contextlib.asynccontextmanager
async def connect(root: NodeRoot, endpoint: str, timeout_s: float) -> AsyncIterator[Channel]:
    """A connection to the socket at a path of the node. Raises CsiError, also for failed calls, and ShimError."""
    from kcore.network.grpc.client import Channel  # noqa: PLC0415 — most nodes have no plugin
    from kcore.network.grpc.status import GrpcError  # noqa: PLC0415

    channel = Channel('localhost', secure=False)
    try:
        with contextlib.ExitStack() as opened:
            async with asyncio.timeout(timeout_s):
                async with root.open(endpoint) as socket:
                    await asyncio.get_running_loop().create_unix_connection(lambda: channel, socket.pinned)
                    opened.callback(channel.close, 'the calls have ended')
                await channel.ready()
            yield channel
    except GrpcError as e:
        raise CsiError(e.code.text, str(e)) from e
    except TimeoutError as e:
        raise CsiError('DeadlineExceeded', 'context deadline exceeded') from e
    except OSError as e:
        raise CsiError('Unavailable', f'dial unix {endpoint}: {os_text(OSError(*e.args))}') from e


async def call(root: NodeRoot, endpoint: str, method: str, request: bytes, timeout_s: float) -> bytes:
    """Make a unary call to the socket at a path of the node. Raises CsiError, ShimError."""
    deadline = asyncio.get_running_loop().time() + timeout_s
    metadata = [(b'grpc-timeout', b'%dm' % (timeout_s * 1000))]  # the unit `m` is milliseconds
    async with (
        connect(root, endpoint, timeout_s) as channel,
        asyncio.timeout_at(deadline),
        channel.call(method.encode(), request, metadata, unary=True) as answer,
    ):
        return await answer.read(REPLY_BYTES_MAX)


def encode(*fields: tuple[int, int | str | bytes | Mapping[str, str]]) -> bytes:
    """A message of numbers, texts, maps and messages. An empty message is kept, since it may choose a `oneof`."""
    out = []
    for number, value in fields:
        if isinstance(value, bytes):
            out.append(protobuf.varint(number << 3 | protobuf.BYTES) + protobuf.varint(len(value)) + value)
        elif isinstance(value, Mapping):
            out += [encode((number, encode((1, key), (2, value[key])))) for key in sorted(value)]
        else:
            out.append(protobuf.message((number, value.encode() if isinstance(value, str) else value)))
    return b''.join(out)


def plugin_info(reply: bytes) -> PluginInfo:
    """Decode the reply to GetInfo. Raises CsiError."""
    return PluginInfo(text_of(reply, 1), text_of(reply, 2), text_of(reply, 3), tuple(texts_of(reply, 4)))


def node_info(reply: bytes) -> NodeInfo:
    """Decode the reply to NodeGetInfo. Raises CsiError."""
    segments = (segment for topology in all_of(reply, 3) for segment in all_of(topology, 1))
    return NodeInfo(text_of(reply, 1), number_of(reply, 2), {text_of(s, 1): text_of(s, 2) for s in segments})


def capabilities(reply: bytes) -> frozenset[int]:
    """Decode the reply to NodeGetCapabilities into the capabilities' numbers. Raises CsiError."""
    return frozenset(number_of(rpc, 1) for capability in all_of(reply, 1) for rpc in all_of(capability, 1))


def all_of(message: bytes, number: int, wire: int = protobuf.BYTES) -> list[Any]:
    """All values of one field of a protobuf message. Raises CsiError, as `text_of` and `texts_of` do."""
    try:
        return [value for found, kind, value in protobuf.fields(message) if (found, kind) == (number, wire)]
    except protobuf.ProtobufError as e:
        raise CsiError('Internal', f'grpc: failed to unmarshal the received message: {e}') from e


def text_of(message: bytes, number: int) -> str:
    return _decoded([b'', *all_of(message, number)][-1])


def texts_of(message: bytes, number: int) -> list[str]:
    return [*map(_decoded, all_of(message, number))]


def number_of(message: bytes, number: int) -> int:
    """The value of an integer field; 0 for a negative one."""
    value = int([0, *all_of(message, number, protobuf.VARINT)][-1])
    return value if value < 1 << 63 else 0


def _decoded(text: bytes) -> str:
    with contextlib.suppress(UnicodeDecodeError):
        return text.decode()
    raise CsiError('Internal', 'grpc: failed to unmarshal the received message: string field contains invalid UTF-8')
