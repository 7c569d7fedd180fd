"""Tests of the signatures with which join tokens authenticate the cluster's description."""

import pytest

from kcore.contracts.jointoken import detached_signature, is_signed_by

TOKEN = 'abcdef.0123456789abcdef'


def test_a_signature_is_valid_only_for_the_token_that_made_it():
    signature = detached_signature('content', *TOKEN.split('.'))
    assert is_signed_by('content', signature, TOKEN)
    for content, token in (('other', TOKEN), ('content', 'abcdef.0123456789abcdee'), ('content', 'nonsense')):
        assert not is_signed_by(content, signature, token)


@pytest.mark.parametrize('signature', ['', 'eyJhbGciOiJub25lIn0..', 'x'])
def test_a_missing_or_malformed_signature_is_not_accepted(signature: str):
    assert not is_signed_by('content', signature, TOKEN)
