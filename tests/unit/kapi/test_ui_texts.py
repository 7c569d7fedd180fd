"""The limits of the dashboard's YAML. `tests/servers/kapi/server/test_texts.py` has its routes."""

import pytest

from kapi.errors import BadRequest, TooLarge
from kapi.ui import texts

TEXT = b'apiVersion: v1\nkind: Thing\n'


def test_a_text_may_have_exactly_as_many_characters_as_the_limit(monkeypatch):
    monkeypatch.setattr(texts, 'CHARS_MAX', 4)
    assert texts.write('abcd')['text'].startswith('abcd\n')
    with pytest.raises(TooLarge):
        texts.write('abcde')


def test_a_request_may_locate_exactly_as_many_fields_as_the_limit():
    places = texts.locate(TEXT, 0, ['kind'] * texts.FIELDS_MAX)['places']
    assert [place['line'] for place in places] == [2] * texts.FIELDS_MAX
    with pytest.raises(BadRequest, match='fields can be located'):
        texts.locate(TEXT, 0, ['kind'] * (texts.FIELDS_MAX + 1))
