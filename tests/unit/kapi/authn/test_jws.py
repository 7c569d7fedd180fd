"""Which key and algorithm verify the signature of a token."""

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from jwt.algorithms import ECAlgorithm
from jwt.utils import base64url_encode

from kapi.authn.jws import Jws
from kapi.authn.keys import new_key
from kapi.config import OIDC_ALGORITHMS
from tests.support.kapi.logins import sign


@pytest.fixture(scope='module')
def keys():
    curves = {'ES256': ec.SECP256R1(), 'ES384': ec.SECP384R1(), 'ES512': ec.SECP521R1()}
    found = {algorithm: ec.generate_private_key(curve) for algorithm, curve in curves.items()}
    return found | {'RSA': rsa.generate_private_key(65537, 2048)}


@pytest.mark.parametrize('algorithm', OIDC_ALGORITHMS)
def test_only_the_signers_key_verifies_a_token_among_keys_of_all_types(keys, algorithm):
    signer = keys.get(algorithm, keys['RSA'])
    others = [key.public_key() for key in (*keys.values(), new_key()) if key is not signer]
    token = Jws.parse(sign({}, signer, algorithm))
    assert token.is_signed_by([*others, signer.public_key()])
    assert not token.is_signed_by(others)


@pytest.mark.parametrize(
    ('algorithm', 'curve', 'digest'),
    [('ES384', ec.SECP256R1, hashes.SHA384), ('ES256K', ec.SECP256K1, hashes.SHA256)],
    ids=['the algorithm of another curve', 'an algorithm that Kubernetes lacks'],
)
def test_a_correct_signature_is_refused_for_its_algorithm(algorithm, curve, digest):
    key = ec.generate_private_key(curve())
    message = base64url_encode(f'{{"alg":"{algorithm}"}}'.encode()) + b'.' + base64url_encode(b'{}')
    signature = base64url_encode(ECAlgorithm(digest).sign(message, key))
    assert not Jws.parse((message + b'.' + signature).decode()).is_signed_by([key.public_key()])
