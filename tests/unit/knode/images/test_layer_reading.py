"""The decompression of a layer."""

import io

import pytest

from knode.images.layers.errors import LayerError
from knode.images.layers.stream import CHUNK_BYTES, LayerStream
from tests.support.registry.content import PACKERS, digest_of

DATA = b'0123456789' * (CHUNK_BYTES // 4)


def unpacked(packed, bytes_max):
    stream = LayerStream(io.BytesIO(packed), bytes_max)
    return list(iter(stream.read, b'')), stream.diff_id


@pytest.mark.parametrize('packing', ['gzip', 'zstd'])
def test_a_layer_that_packs_well_is_read_whole_in_bounded_chunks(packing):
    chunks, diff_id = unpacked(PACKERS[packing](DATA), len(DATA))
    assert max(map(len, chunks)) <= CHUNK_BYTES
    assert digest_of(b''.join(chunks)) == diff_id == digest_of(DATA)


@pytest.mark.parametrize('packing', ['gzip', 'zstd'])
def test_a_truncated_layer_is_refused_and_so_is_one_above_the_limit(packing):
    packed = PACKERS[packing](DATA)
    with pytest.raises(LayerError, match='the archive is truncated'):
        unpacked(packed[:-1], len(DATA))
    with pytest.raises(LayerError, match=f'the limit for its packed size is {len(DATA) - 1}'):
        unpacked(packed, len(DATA) - 1)
