"""The client's side of a CertificateSigningRequest."""

from functools import partial

from cryptography.hazmat.primitives.serialization import load_pem_private_key

from kclient.certificates import CLIENT_SIGNER, key_pem, new_key, request


def test_a_key_is_written_unencrypted_in_the_form_of_client_go():
    key = new_key()
    pem = key_pem(key)
    assert pem.startswith(b'-----BEGIN EC ')
    assert load_pem_private_key(pem, None).private_numbers() == key.private_numbers()


def test_a_request_names_a_duration_only_if_one_is_asked_for():
    ask = partial(request, new_key(), 'ada', (), signer=CLIENT_SIGNER)
    assert 'expirationSeconds' not in ask()['spec']
    assert ask(lasts_s=600)['spec']['expirationSeconds'] == 600
