"""Frames: what is written comes back whole, and no bytes do harm."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kstore import wire
from kstore.errors import BY_CODE, Compacted, ProtocolError, from_wire, to_wire
from tests.support.memory import allocations


@given(st.lists(st.binary(max_size=300), max_size=8), st.integers(min_value=1, max_value=17))
def test_frames_survive_any_cut_of_the_stream(payloads: list[bytes], step: int):
    stream = b''.join(wire.frame(p) for p in payloads)
    reader = wire.FrameReader()
    received = [p for i in range(0, len(stream), step) for p in reader.feed(stream[i : i + step])]
    assert received == payloads


@given(st.binary(max_size=400))
def test_arbitrary_bytes_raise_protocol_error_or_give_values(data: bytes):
    reader = wire.FrameReader(limit=1000)
    try:
        for payload in reader.feed(data):
            wire.unpack(payload)
    except ProtocolError:
        pass


@given(st.binary(max_size=60))
def test_only_a_hello_of_our_protocol_is_accepted(data: bytes):
    with pytest.raises(ProtocolError):
        wire.Hello.decode(data)


def test_a_hello_comes_back_as_it_was():
    hello = wire.Hello(wire.Role.PEER, 99, 3)
    assert wire.Hello.decode(wire.FrameReader().feed(hello.encode())[0]) == hello


def hello_with(**fields: object) -> bytes:
    usual = {'version': wire.VERSION, 'role': int(wire.Role.PEER), 'cluster': 99, 'member': 3}
    return wire.pack([wire.MAGIC, *(usual | {'address': 'a:1', 'level': 2, 'proof': b'p'} | fields).values()])


@pytest.mark.parametrize('field', ['role', 'cluster', 'member', 'level'])
@pytest.mark.parametrize('value', ['1', 1.5, None, [1]])
def test_a_hello_with_something_else_in_place_of_a_number_is_refused(field: str, value: object):
    with pytest.raises(ProtocolError, match='malformed hello'):
        wire.Hello.decode(hello_with(**{field: value}))


@pytest.mark.parametrize(
    ('fields', 'address', 'proof'), [({}, 'a:1', b'p'), ({'address': 1}, '', b'p'), ({'proof': 'p'}, 'a:1', b'')]
)
def test_an_address_or_a_proof_of_another_type_counts_as_absent(fields: dict, address: str, proof: bytes):
    assert wire.Hello.decode(hello_with(**fields)) == wire.Hello(wire.Role.PEER, 99, 3, address, 2, proof)


def test_a_length_over_the_limit_is_refused_before_its_bytes_arrive():
    reader = wire.FrameReader(limit=100)
    with pytest.raises(ProtocolError, match='over the limit of 100'):
        reader.feed(struct.pack('>I', 101))


def test_a_huge_claimed_array_is_refused():
    with pytest.raises(ProtocolError):
        wire.unpack(b'\xdd\xff\xff\xff\xff')


@pytest.mark.parametrize('what', [b'\xdd', b'\xdf', b'\xdb', b'\xc6', b'\xc9', b'\xdc\xff\xff' * 300 + b'\xdd'])
def test_a_claimed_size_allocates_no_memory(what: bytes):
    """The cases are an array, a map, a text, bytes and an extension of 4 GiB, and nested arrays."""
    with allocations() as allocated:
        with pytest.raises(ProtocolError):
            wire.unpack(what + b'\xff\xff\xff\xff')
        reader = wire.FrameReader()
        assert reader.feed(struct.pack('>I', wire.FRAME_BYTES_MAX) + b'x') == []
    assert allocated.peak < 1 << 20


def test_deep_nesting_is_refused():
    with pytest.raises(ProtocolError):
        wire.unpack(b'\x91' * 5000 + b'\x01')


def test_a_reply_frame_wraps_an_already_packed_result():
    (payload,) = wire.FrameReader().feed(wire.reply(70000, wire.success(wire.pack([1, b'x']))))
    assert wire.unpack(payload) == [70000, 0, [1, b'x']]


def test_every_error_survives_the_wire():
    for code, cls in BY_CODE.items():
        error = from_wire(*to_wire(cls('text')))
        assert type(error) is cls
        assert error.code == code
        assert str(error) == 'text'
    compacted = from_wire(*to_wire(Compacted('gone', 42)))
    assert isinstance(compacted, Compacted)
    assert compacted.compact_revision == 42


def test_a_refusal_in_place_of_a_hello_gives_its_reason():
    with pytest.raises(wire.TurnedAway, match=r'^no room$'):
        wire.Hello.decode(wire.refusal('no room')[4:])


@pytest.mark.parametrize(
    'value', [7, 'ab', {0: wire.MAGIC, 1: 'why'}, ['other', 'why'], [wire.MAGIC], [wire.MAGIC, 1, 1]]
)
def test_what_only_resembles_a_refusal_is_of_another_protocol(value):
    with pytest.raises(ProtocolError, match='not a kstore connection'):
        wire.Hello.decode(wire.pack(value))


@pytest.mark.parametrize('fields', [[3, 0, 0], [1, 'a', 0], [1, 0, 'a'], [1, 0, 0, '', 'a']])
def test_a_hello_with_an_unknown_role_or_with_text_for_a_number_is_refused(fields):
    with pytest.raises(ProtocolError, match='malformed hello'):
        wire.Hello.decode(wire.pack([wire.MAGIC, wire.VERSION, *fields]))
