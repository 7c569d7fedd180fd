"""Where `kctl port-forward` listens, and when it ends."""

import asyncio
import socket
from contextlib import closing

import pytest

from kctl.main import main
from kctl.verbs import port_forward
from knode.server.streams.spdy import data_frame

POD = {'metadata': {'name': 'p', 'namespace': 'default'}, 'spec': {'containers': []}, 'status': {'phase': 'Running'}}


async def gone_pod(reader, writer):
    """Accept a tunnel, and report an error for its first connection without closing it, as a kubelet does."""
    with closing(writer):
        await reader.readuntil(b'\r\n\r\n')
        writer.write(b'HTTP/1.1 101 Switching Protocols\r\n\r\n')
        if await reader.read(1):
            writer.write(data_frame(1, b'no such sandbox', fin=True) + data_frame(3, b'', fin=True))
            await reader.read()


@pytest.fixture
async def forward(monkeypatch, tmp_path):
    """Runs the command, and connects to its first address. Returns the exit code and all addresses."""
    monkeypatch.chdir(tmp_path)  # the checkout may hold the cluster of ./scripts/up
    loop = asyncio.get_running_loop()
    lines = asyncio.Queue()
    monkeypatch.setattr(port_forward, '_pod', lambda *_: (POD, None))
    monkeypatch.setattr(port_forward, 'say', lambda line: loop.call_soon_threadsafe(lines.put_nowait, line))
    async with await asyncio.start_server(gone_pod, '127.0.0.1', 0) as server:
        words = ['port-forward', f'--server=http://127.0.0.1:{server.sockets[0].getsockname()[1]}', 'p']

        async def run(*args):
            running = loop.run_in_executor(None, main, [*words, *args])
            running.add_done_callback(lambda _: lines.put_nowait(''))
            printed = [await lines.get()]
            if printed[0]:
                host, _, port = printed[0].split()[2].rpartition(':')
                reader, writer = await asyncio.open_connection(host.strip('[]'), port)
                with closing(writer):
                    await reader.read()
            code = await running
            while not lines.empty():
                printed.append(lines.get_nowait())
            return code, [line.split()[2] for line in printed if line.startswith('Forwarding')]

        yield run


async def test_it_exits_with_1_at_the_first_connection_after_its_pod_has_gone(forward, capsys):
    code, addresses = await forward(':80', '--address=127.0.0.1')
    assert (code, len(addresses)) == (1, 1)
    assert capsys.readouterr().err.endswith('no such sandbox\nerror: lost connection to pod\n')


@pytest.mark.parametrize('flags', [(), ('--address=localhost',), ('--address=localhost,127.0.0.2',)])
async def test_localhost_is_each_loopback_address_on_one_port(forward, monkeypatch, flags):
    monkeypatch.setattr(port_forward, 'LOOPBACKS', ('127.0.0.1', '127.0.0.2'))  # the machine may lack IPv6
    _, [first, second] = await forward(':80', *flags)
    assert second == first.replace('127.0.0.1', '127.0.0.2')


async def test_one_loopback_address_is_enough_but_a_named_address_is_needed(forward, monkeypatch, capsys):
    monkeypatch.setattr(port_forward, 'LOOPBACKS', ('127.0.0.2', '127.0.0.1'))
    with socket.create_server(('127.0.0.2', 0)) as taken:
        port = taken.getsockname()[1]
        assert await forward(f'{port}:80') == (1, [f'127.0.0.1:{port}'])
        assert await forward(f'{port}:80', '--address=127.0.0.2') == (1, [])
        with socket.create_server(('127.0.0.1', port)):
            assert await forward(f'{port}:80') == (1, [])
    assert capsys.readouterr().err.count(f'unable to listen on port {port}') == 2
