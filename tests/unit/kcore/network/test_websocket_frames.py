"""The frames of a WebSocket's client. The examples are those of RFC 6455, section 5.7."""

import pytest

from kcore.network.websocket_frames import BINARY, CONTINUATION, PING, TEXT, Frame, from_client, sizes_of, take


@pytest.mark.parametrize(
    ('head', 'frame'),
    [
        ('8105', Frame(TEXT, True, b'Hello')),
        ('0103', Frame(TEXT, False, b'Hel')),
        ('8002', Frame(CONTINUATION, True, b'lo')),
        ('8900', Frame(PING, True, b'')),
        ('827e0100', Frame(BINARY, True, bytes(256))),
        ('827f0000000000010000', Frame(BINARY, True, bytes(65_536))),
    ],
)
def test_a_frame_is_taken_once_its_last_byte_has_arrived(head, frame):
    start = bytes.fromhex(head)
    whole = start + frame.payload
    assert [sizes_of(start[:cut]) for cut in range(len(start))] == [None] * len(start)
    assert sizes_of(start) == (len(start), len(frame.payload))
    received = bytearray(whole[:-1])
    assert take(received) is None
    received += whole[-1:] + whole
    assert [take(received), take(received), take(received)] == [frame, frame, None]
    assert received == b''


def test_a_message_of_the_client_is_masked():
    assert from_client(TEXT, b'Hello', bytes.fromhex('37fa213d')).hex() == '818537fa213d7f9f4d5158'


@pytest.mark.parametrize(
    ('size', 'head'), [(125, '82fd'), (126, '82fe007e'), (65_535, '82feffff'), (65_536, '82ff0000000000010000')]
)
def test_the_size_of_a_message_has_its_shortest_form(size, head):
    assert from_client(BINARY, bytes(size), b'kkkk') == bytes.fromhex(head) + b'k' * (4 + size)
