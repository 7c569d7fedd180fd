"""The load generator of the control plane's benchmark counts only what was really done."""

import os
import random
from types import SimpleNamespace

import hpack
import pytest

from bench import control_plane, goals
from bench.common import CannotRun
from bench.contents import ROWS
from bench.control_plane.load import Audience, Caller, Watcher
from bench.control_plane.setups import combinations
from bench.control_plane.wires import JSON_1, PROTOBUF_1, Call, Compressor, Http1, Http2, WrongAnswer
from bench.figures import Figures
from kcore.network.http2 import frames
from kcore.network.http2.frames import frame


def pieces(data: bytes, seed: int) -> list[bytes]:
    cuts = sorted(random.Random(seed).choices(range(len(data)), k=len(data) // 3))
    return [data[a:b] for a, b in zip([0, *cuts], [*cuts, len(data)], strict=True)]


def test_another_decoder_reads_the_compressed_headers_while_the_table_overflows():
    compressor = Compressor()
    decoder = hpack.Decoder()
    sizes = []
    for n in range(200):
        fields = [(b':method', b'GET'), (b':path', b'/pods/%d' % (n % 150)), (b'authorization', b'token' * 180)]
        block = compressor.encode(fields)
        assert decoder.decode(block, raw=True) == fields
        sizes.append(len(block))
    assert 1 < sum(size > 500 for size in sizes) < 10, 'the token is sent again only after it was pushed out'


@pytest.mark.parametrize('seed', range(5))
def test_interleaved_answers_of_http2_reach_their_callers_however_they_are_cut(seed):
    times = []
    connection = Http2(lambda _: None, b'host', [])
    for mark in (b'first answer', b'second answer'):
        Caller(connection, times, lambda _: None).send(Call(b'GET', b'/', mark))
    answers = [
        frames.settings({}),
        frames.header_frames(3, b'\x88', end=False),
        frames.header_frames(1, b'\x88', end=False),
        frame(frames.DATA, 0, 1, b'first '),
        frame(frames.DATA, frames.END_STREAM, 3, b'second answer'),
        frame(frames.DATA, 0, 1, b'answer'),
        frame(frames.DATA, frames.END_STREAM, 1),
    ]
    for piece in pieces(b''.join(answers), seed):
        connection.read(piece)
    assert len(times) == 2


@pytest.mark.parametrize('call', [Call(b'PATCH', b'/a', b'turn-2'), Call(b'GET', b'/a', b'turn-1', size_min=7)])
def test_an_unchanged_object_and_a_short_list_do_not_count(call):
    times = []
    connection = Http1(lambda _: None, b'host', [])
    Caller(connection, times, lambda _: None).send(call)
    with pytest.raises(WrongAnswer, match='/a was answered with 6 bytes'):
        connection.read(b'HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nturn-1')
    assert times == []


@pytest.mark.parametrize('wire', [JSON_1, PROTOBUF_1], ids=lambda wire: wire.name)
def test_an_event_is_delivered_when_its_last_byte_has_reached_the_last_watcher(wire):
    bodies = [b'x' * size for size in (1, 10, 300, 2, 40)]
    stream = b''.join(body + b'\n' if wire is JSON_1 else len(body).to_bytes(4) + body for body in bodies)
    audience = Audience(SimpleNamespace(wire=wire), lambda: None)
    audience.size = 5
    for seed in range(audience.size):
        assert audience.delivered == 0
        watcher = Watcher(audience)
        for piece in pieces(stream[:-1], seed):
            watcher.on_data(piece)
    assert (audience.delivered, len(audience.arrivals)) == (4, 4)


def test_each_figure_of_a_row_is_that_of_the_best_wire():
    fast = Figures({'ops_per_s': [9], 'cpu_us': [5], 'p99_ms': [1]})
    cheap = Figures({'ops_per_s': [7], 'cpu_us': [4], 'p99_ms': [2]})
    assert control_plane.best([cheap, fast]).values == {'ops_per_s': [9], 'cpu_us': [4], 'p99_ms': [1]}


def test_cases_are_chosen_by_row_or_by_wire_and_a_wrong_name_is_refused():
    assert control_plane.chosen(['get-custom', 'start']) == ['start', 'get-custom/json-http1', 'get-custom/json-http2']
    assert control_plane.chosen(['w*s/json-*']) == ['watch-pods/json-http1']
    with pytest.raises(CannotRun, match=r"no case matches 'get'.*get-pods"):
        control_plane.chosen(['get'])


def test_the_page_shows_every_row_and_each_has_its_three_targets():
    assert set(ROWS) == {'deployments', *control_plane.ROWS}
    for row in ROWS:
        found = [goals.matching(goals.KUBERNETES, 'control-plane', row, m) for m in ('ops_per_s', 'cpu_us', 'p99_ms')]
        assert [goal.ratio for [goal] in found] == [5 if row.startswith('watch') else 4, 0.2, 1]


def test_no_setup_has_more_api_processes_than_cores_or_more_cores_than_the_machine(monkeypatch):
    monkeypatch.setattr(os, 'sched_getaffinity', lambda pid: {0, 1}, raising=False)
    names = [setup.name('get') for setup in combinations([2, 1], [1, 2])]
    assert names == ['get, 1 core', 'get, 2 cores', 'get, 2 cores, 2 API processes']
    with pytest.raises(CannotRun, match='at most 2 on this machine'):
        combinations([3], [1])
    with pytest.raises(CannotRun, match='each API process a core'):
        combinations([1], [1, 2])
