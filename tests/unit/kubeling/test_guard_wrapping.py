"""The guard's wrappers around functions that a user's test has replaced."""

from types import SimpleNamespace
from unittest import mock

from kubeling.guard.connections import wrap


def test_a_mock_is_wrapped_once_like_any_function():
    def wrapper(original, text):
        return f'<{original(text)}>'

    owner = SimpleNamespace(send=mock.Mock(return_value='sent'))
    for _ in range(2):
        wrap(owner, 'send', wrapper)
    assert owner.send('a') == '<sent>'
