"""Who may use the cluster's registry."""

import asyncio
import os
import socket

import pytest

from kcore.bad_setting import BadSetting
from kubeling.build.registry import access
from kubeling.build.registry.api import Api
from kubeling.build.registry.server import serving

REQUEST = b'GET /v2/ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n'
NOBODY = 65534


async def answer_at(sock, address, request=REQUEST):
    with sock:
        sock.connect(address)
        reader, writer = await asyncio.open_connection(sock=sock)
        writer.write(request)
        text = await reader.read()
        writer.close()
        await writer.wait_closed()
    return text


async def test_the_owner_needs_no_login(served):
    assert b' 200 ' in await answer_at(socket.socket(), ('127.0.0.1', served.port))


@pytest.mark.needs('root')
async def test_another_user_is_refused(served):
    sock = socket.socket()
    os.fchown(sock.fileno(), NOBODY, NOBODY)
    assert b'serves only the user who started its cluster' in await answer_at(sock, ('127.0.0.1', served.port))


async def test_a_connection_from_the_address_of_a_pod_is_refused_even_if_it_is_silent(served, monkeypatch):
    monkeypatch.setattr(access, 'STRANGER_S', 0.01)
    sock = socket.socket()
    sock.bind(('127.64.0.2', 0))
    assert b' 403 ' in await answer_at(sock, ('127.0.0.1', served.port), b'')


def test_a_closed_socket_and_a_listener_at_its_port_name_no_user():
    with socket.create_server(('127.0.0.1', 0)) as server:
        address = server.getsockname()
        with socket.create_connection(address) as client:
            own = client.getsockname()
            assert access.client_user(own, address) == os.geteuid()
        assert access.client_user(own, address) is None
        assert access.client_user(address, ('127.0.0.1', 1)) is None


@pytest.mark.parametrize(
    'headers', [{'Origin': 'null'}, {'Sec_Fetch_Site': 'cross-site'}, {'Host': 'localhost.example:80'}], ids=str
)
async def test_a_web_page_is_refused(served, headers):
    assert (await served('POST', 'app/blobs/uploads/', **headers)).refusal == (403, 'DENIED')


async def test_a_taken_port_is_named(served):
    with pytest.raises(BadSetting, match=str(served.port)):
        async with serving(served.env, Api(served.storage, served.uploads), served.port):
            pass
