"""The client's side of a CertificateSigningRequest."""

from __future__ import annotations

from cryptography.hazmat.primitives.serialization import load_pem_private_key

from kclient.certificates import key_pem, new_key


def test_a_key_is_written_unencrypted_in_the_form_of_client_go():
    key = new_key()
    pem = key_pem(key)
    assert pem.startswith(b'-----BEGIN EC ')
    assert load_pem_private_key(pem, None).private_numbers() == key.private_numbers()
