"""The stand-in for `agnhost guestbook`."""

from unittest.mock import Mock

import pytest

from knode.standins.agnhost import guestbook


@pytest.fixture
def ask(monkeypatch):
    refusing = Mock(side_effect=ConnectionRefusedError('refused'))
    monkeypatch.setattr(guestbook, '_ask', refusing)
    return refusing


def test_the_guestbook_reports_a_backend_that_it_cannot_reach(ask):
    answer = guestbook.Guestbook(6379).answer('/guestbook?cmd=get&key=k', '', {})
    assert answer == (500, b'unable to reach the backend: refused')


def test_the_guestbook_keeps_a_write_and_forgets_a_replica_that_is_gone(ask):
    book = guestbook.Guestbook(6379)
    book.answer('/register?host=gone', '', {})
    for value in 'ab':
        assert book.answer(f'/set?key=k&value={value}', '', {}) == (200, b'{"data": "Updated"}')
    assert book.answer('/get?key=k', '', {}) == (200, b'{"data": "b"}')
    ask.assert_called_once_with('gone', 6379, 'set', {'key': 'k', 'value': 'a'})


def test_a_replica_registers_again_until_the_primary_answers(ask, monkeypatch):
    monkeypatch.setattr(guestbook, 'time', Mock())
    monkeypatch.setattr(guestbook, 'host', lambda: 'replica')
    primary = guestbook.Guestbook(6379)
    primary.answer('/set?key=k&value=a', '', {})
    ask.side_effect = [ConnectionRefusedError(), b'text', primary.answer('/register?host=replica', '', {})[1]]
    replica = guestbook.Guestbook(6379)
    replica.follow('primary')
    assert replica.answer('/get?key=k', '', {}) == (200, b'{"data": "a"}')
