"""The JSON of something that holds stored objects."""

import orjson
import pytest

from kapi.storage.codec import encode_wrapper


@pytest.mark.parametrize('levels', [1, 260])
def test_a_wrapper_is_compact_utf_8_however_deeply_it_is_nested(levels):
    text = ('{"a":' * levels + '["é",1]' + '}' * levels).encode()
    assert encode_wrapper(orjson.loads(text)) == text
