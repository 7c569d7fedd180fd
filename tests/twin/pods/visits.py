"""Clients of a pod's streams that leave early, read late, or ask for only some streams."""

import asyncio
import contextlib
import json
from collections.abc import Sequence
from dataclasses import dataclass

from yarl import URL

from kclient.api import Client
from tests.twin.pods.connections import Connection, SpdyStreams, UpgradeRefused, connect
from tests.twin.pods.scenario import MAIN

STDIN, STDOUT, STDERR, STATUS, RESIZE = range(5)
COMMAND_PROTOCOLS = ('spdy', 'v5', 'v4', 'v4.base64', 'v1', 'v1.base64')
FORWARD_PROTOCOLS = ('spdy', 'tunnel', 'v4', 'v4.base64')
MESSAGE_BYTES = 32 * 1024
SHOWN_BYTES_MAX = 100


@dataclass(frozen=True)
class Visit:
    """What one client does. `scenarios/README.md` describes the fields, which are the keys of the step `stream`."""

    run: str = ''
    port: int = 0
    container: str = MAIN
    over: Sequence[str] = ()
    streams: Sequence[str] = ('stdin', 'stdout', 'stderr')
    send: str | int = ''
    expect: str = ''
    pause: float = 0
    then: str = 'read'

    @property
    def protocols(self) -> Sequence[str]:
        return self.over or (FORWARD_PROTOCOLS if self.port else COMMAND_PROTOCOLS)

    async def make(self, client: Client, pod: URL, protocol: str, patience_s: float) -> str:
        """Make the visit over one protocol, and describe what the client has seen."""
        try:
            async with (
                asyncio.timeout(patience_s),
                connect(client, self._url(pod, protocol), protocol, self._spdy_streams()) as connection,
            ):
                await self._talk(connection)
        except UpgradeRefused as refusal:
            return f'refused with {refusal}'
        except TimeoutError:
            return 'no end'
        return 'left' if self.then == 'leave' else self._seen(connection, protocol)

    def _url(self, pod: URL, protocol: str) -> URL:
        if self.port:
            return (pod / 'portforward').with_query(ports=self.port)
        query = [('container', self.container), *((name, 'true') for name in self.streams)]
        if not self.run:
            return (pod / 'attach').with_query(query)
        return (pod / 'exec').with_query([*query, *(('command', a) for a in ('/bin/sh', '-c', self.run, protocol))])

    def _spdy_streams(self) -> SpdyStreams:
        if self.port:
            request = {'port': str(self.port), 'requestid': '0'}
            return {1: {'streamtype': 'error', **request}, 0: {'streamtype': 'data', **request}}
        channels = {'stdin': STDIN, 'stdout': STDOUT, 'stderr': STDERR, 'tty': RESIZE}
        asked = {channels[name]: {'streamtype': 'resize' if name == 'tty' else name} for name in self.streams}
        return {STATUS: {'streamtype': 'error'}, **asked}

    async def _talk(self, connection: Connection) -> None:
        data = bytes(self.send) if isinstance(self.send, int) else self.send.encode()
        with contextlib.suppress(ConnectionError):  # the node has ended the stream, and a channel says why
            for at in range(0, len(data), MESSAGE_BYTES):
                await connection.send(STDIN, data[at : at + MESSAGE_BYTES])
        while self.expect.encode() not in b''.join(connection.received.values()) and await connection.receive():
            pass
        await asyncio.sleep(self.pause)
        if self.then == 'end input':
            await connection.end(STDIN)
        while self.then != 'leave' and await connection.receive():
            pass

    def _seen(self, connection: Connection, protocol: str) -> str:
        received = connection.received
        if self.port:
            start = 2 if protocol.startswith('v') else 0  # a WebSocket channel begins with the port
            return f'data {_shown(received[0][start:])}, error {bool(received[1][start:])}'
        outputs = f'stdout {_shown(received[STDOUT])}, stderr {_shown(received[STDERR])}'
        return f'greeting {connection.greeting}, {outputs}, status {_status(received[STATUS])}'


def _shown(data: bytes) -> str:
    return f'of {len(data)} bytes' if len(data) > SHOWN_BYTES_MAX else repr(data.decode(errors='backslashreplace'))


def _status(data: bytes) -> str:
    """The outcome of a command, without the runtime's wording. Protocols before v4 send only the text of a failure."""
    if not data.startswith(b'{'):
        return 'as text' if data else 'empty'
    status = json.loads(data)
    if status.get('reason') == 'NonZeroExitCode':
        return f'exit {status["details"]["causes"][0]["message"]}'
    return status['status']
