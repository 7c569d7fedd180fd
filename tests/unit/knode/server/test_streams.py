"""SPDY framing, exit statuses, and input that breaks off."""

import asyncio
import os
import socket
import zlib

import aiohttp
import pytest
from aiohttp import web

from kcore.network.serving import serving_app
from knode.server.streams.channels import V5, Channels
from knode.server.streams.remote import exit_status
from knode.server.streams.spdy import DATA, DICTIONARY, PING, SYN_STREAM, Spdy, SpdyError, control_frame, data_frame
from tests.lab.waiting import WITHIN_S


def test_the_spdy_compression_dictionary_matches_the_specification():
    assert (len(DICTIONARY), zlib.adler32(DICTIONARY)) == (1423, 0xE3C6A7C2)


def test_frames_survive_any_cut_of_the_byte_stream():
    sender = Spdy()
    receiver = Spdy()
    wire = sender.syn(SYN_STREAM, 1, {'streamtype': 'error', 'port': '80'})
    wire += sender.syn(SYN_STREAM, 3, {'streamtype': 'data', 'port': '80'}) + data_frame(3, b'hello', fin=True)
    wire += control_frame(PING, 0, b'\0\0\0\1')
    frames = [f for n in range(len(wire)) for f in receiver.receive(wire[n : n + 1])]
    assert [(f.kind, f.stream) for f in frames] == [(SYN_STREAM, 1), (SYN_STREAM, 3), (DATA, 3), (PING, 1)]
    assert frames[1].headers == {'streamtype': 'data', 'port': '80'}
    assert (frames[2].data, frames[2].fin) == (b'hello', True)


@pytest.mark.parametrize(
    'wire', [b'\x80\x03\x00\x01\x00\x00\x00\x0e' + b'\xff' * 14, b'\x00\x00\x00\x01\x00\xff\xff\xff']
)
def test_garbage_is_a_protocol_error(wire):
    with pytest.raises(SpdyError):
        list(Spdy().receive(wire))


def test_an_exit_code_becomes_the_status_that_kubectl_reads():
    assert exit_status(0)['status'] == 'Success'
    assert exit_status(3)['details'] == {'causes': [{'reason': 'ExitCode', 'message': '3'}]}


INPUT = [b'one ', b'two ', b'three']


@pytest.mark.parametrize('count', range(len(INPUT) + 1))
async def test_a_command_gets_all_input_that_its_client_has_sent_before_a_break_and_then_its_end(env, count):
    async def serve(request):
        streams = Channels({'stdin'})
        await streams.open(request)
        source, sink = os.pipe2(os.O_NONBLOCK)
        with open(source, 'rb') as command:
            streams.carry(stdin=sink, outputs=(), terminal=-1)
            await streams.input_ended.wait()
            await streams.release()
            received.set_result(command.read())
        return streams.response

    app = web.Application()
    app.router.add_get('/', serve)
    received = asyncio.get_running_loop().create_future()
    async with (
        serving_app(env.net, app, '127.0.0.1:0', None) as (_, port),
        aiohttp.ClientSession() as session,
        session.ws_connect(f'http://127.0.0.1:{port}', protocols=[V5]) as client,
    ):
        await client.receive()  # the sign that the agent is ready
        for data in INPUT[:count]:
            await client.send_bytes(b'\0' + data)
        await asyncio.sleep(0)  # uvloop 0.21 sends at the end of the loop's turn
        with client.get_extra_info('socket').dup() as connection:  # uvloop's own stand-in has no shutdown
            connection.shutdown(socket.SHUT_WR)
        assert await asyncio.wait_for(received, WITHIN_S) == b''.join(INPUT[:count])
