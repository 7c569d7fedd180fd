"""exec and port-forward as old and new clients speak them, with real processes; a small SPDY client plays kubectl."""

import asyncio
import contextlib
import os
import struct
from collections.abc import AsyncIterator
from socket import SHUT_RDWR, create_server, fromfd
from types import SimpleNamespace
from typing import Any
from urllib.parse import quote

import aiohttp
import orjson
import psutil
import pytest
from yarl import URL

from knode.server.streams import portforward, remote, spdy_remote, stalls
from knode.server.streams.spdy import PING, control_frame, data_frame
from tests.lab.waiting import WITHIN_S
from tests.support.knode.streams import node
from tests.twin.pods.connections import connect

__all__ = ['node']
V4 = 'v4.channel.k8s.io'
MIB = 1 << 20


def exec_path(*argv: str, **wants: str) -> str:
    query = [f'command={a}' for a in argv] + [f'{k}={v}' for k, v in wants.items()]
    return f'/exec/default/p/c?{"&".join(query)}'


async def test_a_command_has_its_streams_and_its_exit_code(node: Any) -> None:
    client = await node.dial(exec_path('sh', '-c', 'cat;echo+err>%262;exit+7', stdin='1', stdout='1', stderr='1'), V4)
    assert (client.answer.status, client.answer.headers['X-Stream-Protocol-Version']) == (101, V4)
    error, stdin, out, err = [await client.open(streamtype=t) for t in ('error', 'stdin', 'stdout', 'stderr')]
    await client.duplex.send(data_frame(stdin, b'hello') + data_frame(stdin, b'', fin=True))
    said = await client.all_ended(out, err, error)
    assert said[:2] == [b'hello', b'err\n']
    assert orjson.loads(said[2])['details']['causes'] == [{'reason': 'ExitCode', 'message': '7'}]


async def test_a_missing_program_is_an_internal_error_with_a_cause(node):
    client = await node.dial(exec_path('nosuch', stdout='1'), V4)
    error, out = [await client.open(streamtype=t) for t in ('error', 'stdout')]
    status = orjson.loads((await client.all_ended(out, error))[1])
    [cause] = status['details']['causes']
    assert 'exec: "nosuch": executable file not found' in cause['message']
    assert status['message'] == f'Internal error occurred: {cause["message"]}'


async def test_ten_megabytes_go_through_a_command_unchanged(node: Any) -> None:
    client = await node.dial(exec_path('cat', stdin='1', stdout='1'), V4)
    error, stdin, out = [await client.open(streamtype=t) for t in ('error', 'stdin', 'stdout')]
    payload = os.urandom(10 * MIB)

    async def pour() -> None:
        for at in range(0, len(payload), 32768):
            await client.duplex.send(data_frame(stdin, payload[at : at + 32768]))
        await client.duplex.send(data_frame(stdin, b'', fin=True))

    pouring = asyncio.ensure_future(pour())
    got, outcome = await client.all_ended(out, error)
    await pouring
    assert got == payload
    assert orjson.loads(outcome)['status'] == 'Success'


async def test_a_client_that_still_sends_learns_the_outcome(node: Any) -> None:
    client = await node.dial(exec_path('true', stdin='1', stdout='1'), V4)
    error, stdin, out = [await client.open(streamtype=t) for t in ('error', 'stdin', 'stdout')]
    pouring = asyncio.ensure_future(client.duplex.send(data_frame(stdin, os.urandom(MIB))))
    _, outcome = await client.all_ended(out, error)
    await pouring
    assert orjson.loads(outcome)['status'] == 'Success'


async def test_a_terminal_gets_its_size_and_a_quiet_client_its_pongs(node: Any) -> None:
    script = 'until+[+"$(stty+size)"+=+"33+77"+];do+sleep+.01;done;stty+size'
    client = await node.dial(exec_path('sh', '-c', script, stdin='1', stdout='1', tty='1'), V4)
    error, _stdin, out, resize = [await client.open(streamtype=t) for t in ('error', 'stdin', 'stdout', 'resize')]
    sizes = b'{"Width":10,"Height":10}\n{"Width":77,"Hei'
    await client.duplex.send(data_frame(resize, sizes) + control_frame(PING, 0, struct.pack('>I', 5)))
    await client.duplex.send(data_frame(resize, b'ght":33}\n'))
    said, _ = await client.all_ended(out, error)
    assert said == b'33 77\r\n'
    assert client.pings == [5]


async def test_the_end_of_a_terminals_input_cuts_off_its_output(node: Any) -> None:
    client = await node.dial(
        exec_path('sh', '-c', 'read+code;echo+late;exit+$code', stdin='1', stdout='1', tty='1'), V4
    )
    error, stdin, out, _resize = [await client.open(streamtype=t) for t in ('error', 'stdin', 'stdout', 'resize')]
    await client.duplex.send(data_frame(stdin, b'7\n', fin=True))
    said, outcome = await client.all_ended(out, error)
    assert said == b''
    assert b'exit code 7' in outcome


async def test_the_oldest_protocols_report_a_failure_as_plain_text(node: Any) -> None:
    for protocols in ([], ['channel.k8s.io'], ['v9.channel.k8s.io', 'v2.channel.k8s.io', V4]):
        client = await node.dial(exec_path('sh', '-c', 'exit+3', stdout='1'), *protocols)
        error, out = [await client.open(streamtype=t) for t in ('error', 'stdout')]
        assert b'exit code 3' in (await client.all_ended(out, error))[1]
        client.duplex.close()


async def test_a_client_with_unsupported_protocols_gets_the_list_of_supported_ones(node: Any) -> None:
    client = await node.dial(exec_path('true', stdout='1'), 'v9.channel.k8s.io')
    assert client.answer.status == 403
    assert V4 in client.answer.headers.getall('X-Accepted-Stream-Protocol-Versions')
    assert b'unable to negotiate protocol' in await client.answer.body(1000)


async def test_a_missing_container_is_reported_before_the_upgrade(node: Any) -> None:
    client = await node.dial('/exec/default/p/none?command=true&stdout=1', V4)
    assert (client.answer.status, await client.answer.body(100)) == (500, b'container not found ("none")')


async def test_unrequested_streams_are_refused_and_missing_ones_end_the_connection(
    node: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(spdy_remote, 'CREATION_S', 0.2)
    client = await node.dial(exec_path('true', stdout='1'), V4)
    assert await client.open(streamtype='error') not in client.refused
    assert await client.open(streamtype='stdin') in client.refused
    assert await client.open(streamtype='error') in client.refused
    with pytest.raises(EOFError):
        await client.until(lambda: False)


@contextlib.asynccontextmanager
async def stream(node, protocol, path, *streams):
    """A client of the twin. `streams` has the headers of the SPDY stream for each channel, the last one first."""
    client = SimpleNamespace(config=SimpleNamespace(token='', server_name='', ssl_context=lambda: None))
    numbered = dict(reversed(list(enumerate(streams))))
    async with asyncio.timeout(WITHIN_S), connect(client, URL(node.url + path), protocol, numbered) as connection:
        yield connection


def command(node, protocol, script):
    path = exec_path('sh', '-c', quote(script), stdin='1', stdout='1', stderr='1')
    return stream(node, protocol, path, *({'streamtype': t} for t in ('stdin', 'stdout', 'stderr', 'error')))


def forward(node, protocol, port):
    streams = ({'streamtype': t, 'port': str(port), 'requestid': '0'} for t in ('data', 'error'))
    query = f'port={port}&ports={port}'  # the agent reads the first, and the twin's client the second
    return stream(node, protocol, f'/portForward/default/p?{query}', *streams)


@pytest.mark.parametrize('protocol', ['spdy', 'v4'])
async def test_a_command_gets_its_input_and_runs_on_after_its_client_has_left(node, eventually, tmp_path, protocol):
    script = f'cd {tmp_path}; cat >part && head -c 1000000 /dev/zero && mv part whole'
    async with command(node, protocol, script) as client:
        await client.send(0, b'data' * 5000)
    await eventually((tmp_path / 'whole').exists)
    assert (tmp_path / 'whole').read_bytes() == b'data' * 5000


@pytest.mark.parametrize('protocol', ['spdy', 'tunnel', 'v4'])
async def test_a_port_gets_the_bytes_of_a_client_that_has_left(node, protocol):
    accepted = asyncio.Queue()
    async with await asyncio.start_server(lambda *pair: accepted.put_nowait(pair), '127.0.0.1', 0) as server:
        async with forward(node, protocol, server.sockets[0].getsockname()[1]) as client:
            await client.send(0, b'data' * 5000)
        reader, writer = await asyncio.wait_for(accepted.get(), WITHIN_S)
        with contextlib.closing(writer):
            assert await reader.read() == b'data' * 5000


async def test_a_stalled_client_that_sends_no_pong_keeps_its_stream(node, monkeypatch, tmp_path):
    monkeypatch.setattr(stalls, 'PING_S', 0.01)
    script = f'until [ -e {tmp_path}/go ]; do sleep 0.01; done; head -c {MIB} | wc -c'
    url = node.url + exec_path('sh', '-c', quote(script), stdin='1', stdout='1')
    async with aiohttp.ClientSession() as session, session.ws_connect(url, protocols=(V4,), autoping=False) as socket:
        await socket.send_bytes(bytes(1 + MIB))
        kinds = [(await socket.receive(timeout=WITHIN_S)).type.name for _ in range(6)]
        assert kinds == ['BINARY', *['PING'] * 5]
        (tmp_path / 'go').touch()
        assert b'\1%d\n' % MIB in [message.data async for message in socket]


@pytest.mark.parametrize('visit', ['exec spdy', 'exec v4', 'forward spdy', 'forward tunnel', 'forward v4'])
async def test_a_client_that_dies_while_its_input_is_stalled_frees_its_stream(node, monkeypatch, visit):
    monkeypatch.setattr(stalls, 'PING_S', 0.05)
    monkeypatch.setattr(portforward, 'DELIVERY_S', 0)
    verb, protocol = visit.split()
    is_stalled = asyncio.Event()
    is_lost = asyncio.Event()
    until_lost = stalls.Stalls.until_lost

    async def observed(self, ping):
        deliveries = []

        def noted():
            deliveries.append(self._delivery)
            if deliveries.count(self._delivery) > 2:  # a ping also goes out during a delivery that is only slow
                is_stalled.set()
            return ping()

        await until_lost(self, noted)
        is_lost.set()

    async def flood(client):
        with contextlib.suppress(ConnectionError):
            while True:
                await client.send(0, bytes(MIB))

    monkeypatch.setattr(stalls.Stalls, 'until_lost', observed)
    with create_server(('127.0.0.1', 0)) as deaf:
        port = deaf.getsockname()[1]
        async with command(node, protocol, 'sleep 1000') if verb == 'exec' else forward(node, protocol, port) as client:
            flooding = asyncio.ensure_future(flood(client))
            await is_stalled.wait()
            [own] = [c for c in psutil.Process().net_connections() if c.raddr and c.raddr.port == node.port]
            with fromfd(own.fd, own.family, own.type) as dying:
                dying.shutdown(SHUT_RDWR)  # the kernel resets the connection at the next byte that arrives
            await is_lost.wait()
            await flooding


@pytest.fixture
async def echo() -> AsyncIterator[int]:
    """A server in the pod that gives back what it gets. At the end it leaves no connection half closed."""
    serving: set[asyncio.Task[Any]] = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        serving.add(task)
        with contextlib.suppress(ConnectionError):
            try:
                while data := await reader.read(65536):
                    writer.write(data)
                    await writer.drain()
            finally:
                writer.close()
                await writer.wait_closed()

    server = await asyncio.start_server(serve, '127.0.0.1', 0)
    yield server.sockets[0].getsockname()[1]
    server.close()
    for task in serving:
        task.cancel()
    if serving:
        await asyncio.wait(serving)


async def test_twenty_connections_are_forwarded_at_once(node: Any, echo: int) -> None:
    client = await node.dial('/portForward/default/p', 'portforward.k8s.io')
    pairs = []
    for i in range(20):
        request = {'port': str(echo), 'requestid': str(i)}
        error = await client.open(streamtype='error', **request)
        pairs.append((error, await client.open(streamtype='data', **request)))
    payloads = [os.urandom(MIB) for _ in pairs]

    async def pour() -> None:
        for at in range(0, MIB, 32768):
            for (_, data), payload in zip(pairs, payloads, strict=True):
                await client.duplex.send(data_frame(data, payload[at : at + 32768]))

    pouring = asyncio.ensure_future(pour())
    await client.until(lambda: all(len(client.data[data]) == MIB for _, data in pairs))
    for _, data in pairs:
        await client.duplex.send(data_frame(data, b'', fin=True))
    assert await client.all_ended(*(data for _, data in pairs)) == payloads
    assert await client.all_ended(*(error for error, _ in pairs)) == [b''] * 20
    await pouring


async def test_a_closed_port_is_reported_on_the_error_stream(node: Any) -> None:
    client = await node.dial('/portForward/default/p', 'portforward.k8s.io')
    error = await client.open(streamtype='error', port='1', requestid='0')
    data = await client.open(streamtype='data', port='1', requestid='0')
    assert (await client.all_ended(data, error))[1] == (
        b'error forwarding port 1 to pod u1, uid : failed to connect to 127.0.0.1:1 inside the pod: '
        b'dial tcp 127.0.0.1:1: connect: connection refused'
    )
    assert await client.open(streamtype='data', port='1', requestid='unknown') in client.refused


async def test_one_connection_too_many_is_refused_and_the_others_live(
    node: Any, echo: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(portforward, 'CONNECTIONS_MAX', 3)
    client = await node.dial('/portForward/default/p', 'portforward.k8s.io')
    for i in range(3):
        await client.open(streamtype='error', port=str(echo), requestid=str(i))
    assert await client.open(streamtype='error', port=str(echo), requestid='more') in client.refused
    data, *_ = [await client.open(streamtype='data', port=str(echo), requestid=str(i)) for i in range(3)]
    extra = [await client.open(streamtype=t, port=str(echo), requestid='3') for t in ('error', 'data')]
    assert (await client.all_ended(*extra))[0].endswith(b'one port-forward carries at most 3 at a time')
    await client.duplex.send(data_frame(data, b'hi', fin=True))
    assert await client.all_ended(data) == [b'hi']


async def test_web_socket_channels_forward_several_ports(node: Any, echo: int) -> None:
    url = f'{node.url}/portForward/default/p?port={echo}&port=1'
    async with aiohttp.ClientSession() as session, session.ws_connect(url, protocols=(V4,)) as socket:
        await socket.send_bytes(b'\0ping')
        got: dict[int, bytes] = {}
        while not (got.get(0, b'')[2:] == b'ping' and len(got.get(3, b'')) > 2):
            message = await socket.receive(timeout=10)
            got[message.data[0]] = got.get(message.data[0], b'') + message.data[1:]
        assert [got[c][:2] for c in (0, 1, 2, 3)] == [struct.pack('<H', p) for p in (echo, echo, 1, 1)]
        assert b'failed to connect' in got[3]


async def test_base64_channels_serve_clients_that_can_only_send_text(node: Any) -> None:
    url = node.url + exec_path('cat', stdin='1', stdout='1')
    protocols = ('v4.base64.channel.k8s.io',)
    async with aiohttp.ClientSession() as session, session.ws_connect(url, protocols=protocols) as socket:
        await socket.send_str('0aGVsbG8=')
        assert [(await socket.receive(timeout=10)).data for _ in range(2)] == ['1', '1aGVsbG8=']


async def test_text_messages_are_input_too(node: Any) -> None:
    url = node.url + exec_path('cat', stdin='1', stdout='1')
    async with aiohttp.ClientSession() as session, session.ws_connect(url, protocols=(V4,)) as socket:
        await socket.send_str('\0héllo')
        assert [(await socket.receive(timeout=10)).data for _ in range(2)] == [b'\1', '\1héllo'.encode()]


async def test_a_long_command_is_run(node: Any) -> None:
    client = await node.dial(exec_path('echo', 'a' * 100_000, stdout='1'), V4)
    _, out = [await client.open(streamtype=t) for t in ('error', 'stdout')]
    assert await client.all_ended(out) == [b'a' * 100_000 + b'\n']


async def attach(node: Any, text: bytes) -> bytes:
    """Send `text` and the end of input to the container `i`. Returns its output."""
    client = await node.dial('/attach/default/p/i?stdin=1&stdout=1', V4)
    error, stdin, out = [await client.open(streamtype=t) for t in ('error', 'stdin', 'stdout')]
    await client.duplex.send(data_frame(stdin, text, fin=True))
    output, outcome = await client.all_ended(out, error)
    client.duplex.close()
    assert orjson.loads(outcome)['status'] == 'Success'
    return output


@pytest.mark.parametrize('kind', ['containers', 'initContainers', 'ephemeralContainers'])
async def test_stdin_once_ends_with_the_input_of_the_client(node: Any, rig: Any, kind: str) -> None:
    node.state.pod['spec'][kind] = [{'name': 'i', 'stdinOnce': True}]
    await rig.start(node.state.handle, 'wc', '-c', name='i', stdin=True)
    watcher = await node.dial('/attach/default/p/i?stdout=1', V4)  # it must not keep the input open
    _, out = [await watcher.open(streamtype=t) for t in ('error', 'stdout')]
    assert await attach(node, b'hi\n') == b'3\n'
    await watcher.all_ended(out)


@pytest.mark.parametrize('tty', [False, True])
async def test_without_stdin_once_the_end_of_input_detaches(
    node: Any, rig: Any, eventually: Any, monkeypatch: pytest.MonkeyPatch, *, tty: bool
) -> None:
    monkeypatch.setattr(remote, 'DRAIN_S', 0)
    await rig.start(node.state.handle, 'sh', '-c', 'read a; read b; exit $a$b', name='i', stdin=True, tty=tty)
    await attach(node, b'4\n')
    await attach(node, b'2\n')
    await eventually(lambda: node.state.records()['i'][-1].exit_code == 42)


@pytest.fixture
def slow_client(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make each write to the client take longer than the agent waits for the last output."""
    write = spdy_remote.SpdyStreams._write

    async def slowly(*args: Any) -> None:
        await asyncio.sleep(0.003)
        await write(*args)

    monkeypatch.setattr(remote, 'DRAIN_S', 0.001)
    monkeypatch.setattr(spdy_remote.SpdyStreams, '_write', slowly)


@pytest.mark.usefixtures('slow_client')
async def test_a_slow_client_gets_all_output_of_attach_and_exec(node: Any, rig: Any) -> None:
    node.state.pod['spec']['containers'].append({'name': 'i', 'stdinOnce': True})
    await rig.start(node.state.handle, 'sh', name='i', stdin=True)
    assert len(await attach(node, b'head -c 3000000 /dev/zero\n')) == 3_000_000
    client = await node.dial(exec_path('head', '-c', '300000', '/dev/zero', stdout='1'), V4)
    _, out = [await client.open(streamtype=t) for t in ('error', 'stdout')]
    assert len((await client.all_ended(out))[0]) == 300_000
