"""Our HPACK decoder gives the fields and the refusals of the `hpack` library."""

import random
import string

import hpack
import pytest
from hpack.huffman_table import decode_huffman

from kcore.network.http2 import compression
from kcore.network.http2.compression import Decoder
from kcore.network.http2.frames import Code, Violation

HEAD_BYTES_MAX = 6000
PRINTABLE = (string.ascii_letters + string.digits + string.punctuation + ' ').encode()
PACK = hpack.Encoder().huffman_coder.encode


def text(rng: random.Random) -> bytes:
    return bytes(rng.choices(rng.choice([PRINTABLE, b'ab/-0', range(256)]), k=rng.choice([0, 1, 2, 9, 9, 40, 200])))


def damaged(rng: random.Random, block: bytes) -> bytes:
    at = rng.randrange(len(block) + 1)
    return block[:at] + rng.choice([b'', b'\x80', b'\xff', b'\x3f', rng.randbytes(1)]) + block[at + rng.randrange(3) :]


def outcome(decode, data):
    try:
        return [*decode(data)]
    except hpack.HPACKError, Violation:
        return None


@pytest.mark.parametrize('seed', range(4))
def test_blocks_are_decoded_or_refused_as_hpack_does_it(seed):
    rng = random.Random(seed)
    for _ in range(12):
        encoder = hpack.Encoder()
        ours = Decoder(HEAD_BYTES_MAX)
        theirs = hpack.Decoder(HEAD_BYTES_MAX)
        usual = [(b':method', b'GET'), *[(b'%d' % number, b'') for number in range(80)]]
        for _ in range(40):
            if rng.random() < 0.05:
                encoder.header_table_size = rng.choice([0, 100, 4096, 4096, 4097])
            fresh = [(rng.choice([b':path', text(rng)]), text(rng), rng.random() < 0.2)] if rng.random() < 0.3 else []
            block = encoder.encode(rng.sample(usual, 12) + fresh, huffman=rng.random() < 0.8)
            block = damaged(rng, block) if rng.random() < 0.1 else block
            found = outcome(ours.decode, block)
            assert found == outcome(lambda data, theirs=theirs: theirs.decode(data, raw=True), block)
            if found is None:
                break


@pytest.mark.parametrize('block', [b'\x80', b'\xbe', b'\x82\x20', b'\x3f\xe2\x1f', b'\x04', b'\x04\x02/', b'\xff' * 20])
def test_a_wrong_index_a_wrong_table_size_and_a_block_that_is_cut_off_are_refused(block):
    assert outcome(Decoder(HEAD_BYTES_MAX).decode, block) is outcome(hpack.Decoder().decode, block) is None


def test_whole_and_damaged_strings_are_unpacked_as_hpack_does_it():
    rng = random.Random(1)
    packed = [PACK(text(rng)[:20]) for _ in range(500)]
    for data in (*packed, *(damaged(rng, one) for one in packed), *(bytes([byte]) for byte in range(256))):
        assert outcome(compression.unpacked, data) == outcome(decode_huffman, data)


def test_zlib_unpacks_all_printable_characters_but_the_backslash(monkeypatch):
    monkeypatch.delattr(compression, '_unpacked_by_hpack')
    usual = PRINTABLE.replace(b'\\', b'')
    for end in range(1, len(usual) + 1):
        assert compression.unpacked(PACK(usual[:end])) == usual[:end]


def test_the_size_limit_counts_the_fields_that_come_from_the_table():
    encoder = hpack.Encoder()
    decoder = Decoder(HEAD_BYTES_MAX)
    field = (b'a', b'x' * 2967)
    assert decoder.decode(encoder.encode([field] * 2)) == (field, field)
    with pytest.raises(Violation) as refused:
        decoder.decode(encoder.encode([field, field, (b'b', b'')]))
    assert refused.value.code is Code.ENHANCE_YOUR_CALM


def test_decoding_stops_when_the_number_of_fields_alone_passes_the_limit():
    with pytest.raises(Violation) as refused:
        Decoder(HEAD_BYTES_MAX).decode(b'\x40\0\0' * (HEAD_BYTES_MAX // 32 + 1) + b'\x80')
    assert refused.value.code is Code.ENHANCE_YOUR_CALM
