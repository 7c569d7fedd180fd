"""The outcomes and messages of single probes and hooks, and the hosts that they may dial."""

import asyncio
import contextlib
import errno
import os
import socket
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from kcore.features.gates import DEFAULT
from knode.node.errors import ShimError
from knode.pods.execute import OUTPUT_BYTES_MAX, capture
from knode.pods.hooks import HookFailed, run_hook
from knode.pods.probes.checks import http_get, tcp_connect
from knode.pods.probes.network import toward
from knode.runtime.driver import Capabilities

LOCAL = '127.0.0.1'


@contextlib.asynccontextmanager
async def serving(*heads):
    """A server that answers each request with the next head, or with the last. None closes without an answer."""
    lines = []

    async def serve(reader, writer):
        lines.append((await reader.read(1 << 16)).partition(b'\r\n')[0].decode(errors='replace'))
        head = heads[min(len(lines), len(heads)) - 1]
        if head is not None:
            writer.write(f'HTTP/1.1 {head}\r\nContent-Length: 1\r\n\r\n'.encode() + b'\xff')  # a body need not be text
        writer.close()

    async with await asyncio.start_server(serve, LOCAL, 0) as server:
        yield server.sockets[0].getsockname()[1], lines


@pytest.mark.parametrize(
    ('error', 'words'),
    [
        (ConnectionRefusedError(errno.ECONNREFUSED, 'Connection refused'), 'connect: connection refused'),
        (socket.gaierror(socket.EAI_NONAME, 'Name or service not known'), 'lookup: no such host'),
        (TimeoutError(), 'i/o timeout'),
    ],
)
async def test_a_failed_tcp_probe_is_worded_as_by_go(error, words):
    async def connect(*_):
        raise error

    env = SimpleNamespace(net=SimpleNamespace(connect=connect))
    passed, message = await tcp_connect(env, 'fd00::2', 80, 1.0)
    assert (passed, message.lower()) == (False, f'dial tcp [fd00::2]:80: {words}')


async def test_an_http_probe_whose_error_has_no_text_ends_in_eof(env, monkeypatch):
    monkeypatch.setattr('knode.pods.probes.checks._follow', AsyncMock(side_effect=ConnectionResetError))
    assert await http_get(env, {'path': '/'}, LOCAL, 80, 60.0) == (False, f'Get "http://{LOCAL}:80/": EOF')


@pytest.mark.parametrize(
    ('heads', 'passes', 'words'),
    [
        (['299 Fine'], True, ''),
        (['300 Choices\r\nLocation: /a'], True, 'Probe terminated redirects'),
        (['302 Found'], True, 'Probe terminated redirects'),
        (['399 Odd'], True, 'Probe terminated redirects'),
        (['400 Bad'], False, 'statuscode: 400'),
        (['302 Found\r\nLocation: /a', '500 Error'], False, 'statuscode: 500'),
        (['302 Found\r\nLocation: /a'], False, 'stopped after 10 redirects'),
        ([None], False, 'Get "http://127.0.0.1:'),
    ],
)
async def test_an_http_probe_passes_from_200_to_399(env, heads, passes, words):
    async with serving(*heads) as (port, _):
        passed, message = await http_get(env, {}, LOCAL, port, 60.0)
    assert passed == passes
    assert words in message if words else message == ''


async def test_a_redirect_is_escaped_as_by_a_kubelet(env):
    async with serving('302 Found\r\nLocation: to here/%7e?k=%7e#f', '200 OK') as (port, lines):
        assert await http_get(env, {'path': '/a/b'}, LOCAL, port, 60.0) == (True, '')
    assert lines[1] == 'GET /a/to%20here/~?k=%7e HTTP/1.1'


@pytest.mark.parametrize(
    ('path', 'sent'),
    [
        ('', '/'),
        ('live', '/live'),
        ('/a%2Fb?x=1', '/a%2Fb?x=1'),
        ('/is up', '/is%20up'),
        ('/ü{a}', '/%C3%BC%7Ba%7D'),
        ('/a%2Fb c', '/a/b%20c'),
        ('/100%', '/100%25'),
        ('/q?a=b c&ü', '/q?a=b c&ü'),
        ('/f#part', '/f'),
        ('/x%zz?a#b', '/x%25zz%3Fa%23b'),
        ('/line\nbreak', '/line%0Abreak'),
        ('//host/p', '/p'),
        ('http://host/p', '/p'),
        ('/a/../b', '/a/../b'),
        ("/s!'(*)[x]", "/s!'(*)[x]"),
        ("/s!'(*)[x] y", '/s%21%27%28%2A%29%5Bx%5D%20y'),
    ],
)
async def test_an_http_probe_escapes_its_path_as_a_kubelet_does(env, path, sent):
    async with serving('200 OK') as (port, lines):
        await http_get(env, {'path': path}, LOCAL, port, 60.0)
    assert lines == [f'GET {sent} HTTP/1.1']


@pytest.mark.parametrize(
    ('own_network', 'is_own_address', 'confined', 'is_private', 'dialled'),
    [
        (True, True, True, True, ['pod']),
        (True, False, False, True, ['node']),
        (True, False, False, False, []),
        (True, False, True, True, None),
        (True, False, True, False, None),
        (False, True, True, True, []),
    ],
)
async def test_a_confined_pod_cannot_have_the_agent_dial_another_host(
    env, *, own_network, is_own_address, confined, is_private, dialled
):
    def dialling(name):
        async def connect(*_):
            asked.append(name)
            return socket.create_connection((LOCAL, port))

        return connect

    asked = []
    address = LOCAL if is_own_address else '127.64.0.2'
    pod = SimpleNamespace(own_network=own_network, address=address, confined=confined, connect=dialling('pod'))
    node = SimpleNamespace(connect=dialling('node')) if is_private else None
    async with serving('200 OK') as (port, _):
        passed, message = await http_get(toward(pod, env, node), {}, LOCAL, port, 60.0)
    assert (passed, asked) == (dialled is not None, dialled or [])
    assert ('allows no other host' in message) == (dialled is None)


@pytest.fixture
def hook(env, make_state, make_record):
    async def hook(action, *, code=0, can=None):
        """The message with which a preStop hook fails, or else the commands that it has run."""

        async def run(handle, container_id, argv, streams, **_):
            if code is None:
                raise ShimError('the container has gone')
            commands.append(argv)
            os.write(streams.stderr, b'said "no"')
            return code

        commands = []
        container = {'name': 'c', 'lifecycle': {'preStop': action}}
        try:
            await run_hook(env, make_state(can=can, exec=run), container, make_record(), 'preStop', gates=DEFAULT)
        except HookFailed as e:
            return str(e)
        return commands

    return hook


async def test_a_hook_fails_in_the_kubelets_words(hook):
    command = {'exec': {'command': ['sh', 'x']}}
    where = 'for Container "c" in Pod "p_default(u1)" failed - error:'
    assert await hook(command) == [['sh', 'x']]
    why = """command 'sh x' exited with 3: said "no", message: "said \\"no\\"\""""
    assert await hook(command, code=3) == f'Exec lifecycle hook ([sh x]) {where} {why}'
    assert await hook(command, code=None) == f'lifecycle hook {where} the container has gone'
    async with serving(None) as (port, _):
        assert (await hook({'httpGet': {'port': port, 'path': '/x'}})).startswith(
            f'HTTP lifecycle hook (/x) {where} Get'
        )


async def test_a_simulated_container_runs_no_hook_but_fails_one_that_is_impossible(hook):
    simulated = Capabilities(simulated=True)
    assert await hook({'exec': {'command': ['false']}}, code=1, can=simulated) == []
    assert 'invalid handler' in await hook({'tcpSocket': {'port': 80}}, can=simulated)


async def test_only_the_start_of_a_commands_output_is_kept(make_state, make_record):
    async def run(handle, container_id, argv, streams, **_):
        os.write(streams.stdout, b'x' * OUTPUT_BYTES_MAX + b'more')
        return 0

    state = make_state(exec=run)
    assert await capture(state.driver, state.handle, make_record(), ['x']) == (0, 'x' * OUTPUT_BYTES_MAX)
