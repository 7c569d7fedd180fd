"""The path at which a webhook is called."""

import pytest

from kapi.backends import Backend


@pytest.mark.parametrize(
    ('given', 'called'), [('//mutate', '/mutate'), ('/a/./b/../c/', '/a/c'), ('', '/'), ('/../a%20b', '/a%20b')]
)
def test_a_path_is_cleaned_as_client_go_does(given: str, called: str) -> None:
    for config in ({'url': f'https://hook.example{given}'}, {'service': {'name': 'hook', 'path': given}}):
        assert Backend.of_webhook(config, 10).path == f'{called}?timeout=10s'
