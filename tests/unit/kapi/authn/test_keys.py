"""The files with the keys of service account tokens: their forms, their mistakes and their rotation."""

from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from kapi.authn.keys import RELOAD_S, BadKey, KeyFiles, verifier
from kcore.env import Env
from tests.support.certificates import certificate, new_key, pem, subject_of
from tests.support.odd_keys import PARAMETERS, on_unknown_curve

SIGNING = Path('/signing')
OTHERS = Path('/others')
NEW = new_key()
OLD = new_key()
EDWARDS = ed25519.Ed25519PrivateKey.generate()


def public(key):
    return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)


def certified(key):
    return pem(certificate(subject_of('tokens'), key))


def with_parameters(key):
    """A key as `openssl ecparam -genkey` writes it."""
    sec1 = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    return PARAMETERS + sec1


def key_id(key):
    return verifier(key.public_key()).id


@pytest.fixture
def env():
    return Env.sim(1)


def key_files(env, signing, others):
    env.disk.replace(SIGNING, signing)
    env.disk.replace(OTHERS, others)
    return KeyFiles(SIGNING, [OTHERS], env)


FORMS = {
    'a private key': (pem(NEW), pem(OLD)),
    'a public key': (pem(NEW), public(OLD)),
    'a certificate': (pem(NEW), certified(OLD)),
    'two keys in a file': (pem(NEW), public(NEW) + public(OLD)),
    'two private keys': (pem(NEW) + pem(OLD), public(NEW)),
    'a certificate before the signing key': (certified(OLD) + pem(NEW), public(NEW)),
    'the parameters of the curve': (with_parameters(NEW), with_parameters(OLD)),
}


@pytest.mark.parametrize('form', FORMS)
def test_the_first_private_key_signs_and_all_keys_verify(env, form):
    keys = key_files(env, *FORMS[form]).current()
    assert keys.signer.id == key_id(NEW)
    assert set(keys.verifiers) == {key_id(NEW), key_id(OLD)}


MISTAKES = {
    '/signing: no private key': [(b'', pem(OLD)), (public(NEW), pem(OLD)), (on_unknown_curve(pem(NEW)), pem(OLD))],
    '/others: no public key': [
        (pem(NEW), b'text'),
        (pem(NEW), PARAMETERS),
        (pem(NEW), on_unknown_curve(public(OLD))),
    ],
    '/signing: neither an EC nor an RSA key': [(pem(EDWARDS), pem(OLD))],
    '/others: neither an EC nor an RSA key': [(pem(NEW), public(EDWARDS))],
    'curve secp256k1 cannot sign': [(pem(ec.generate_private_key(ec.SECP256K1())), pem(OLD))],
}


@pytest.mark.parametrize('why', MISTAKES)
def test_a_file_without_a_usable_key_is_refused_at_the_start_and_ignored_later(env, why):
    for contents in MISTAKES[why]:
        running = key_files(env, pem(NEW), pem(OLD))
        before = running.current()
        with pytest.raises(BadKey, match=why):
            key_files(env, *contents)
        assert running.current(now=True) is before


def test_changed_files_are_noticed_after_a_second_or_on_demand(env):
    files = key_files(env, pem(OLD), pem(OLD))
    first = files.current()
    assert files.current(now=True) is first
    env.disk.replace(SIGNING, pem(NEW))
    env.clock.advance(RELOAD_S / 2)
    assert files.current() is first
    env.clock.advance(RELOAD_S / 2)
    assert files.current().signer.id == key_id(NEW)
    env.disk.replace(SIGNING, pem(OLD))
    assert files.current(now=True).signer.id == key_id(OLD)


@pytest.mark.parametrize(('key', 'algorithm', 'members'), [
    (rsa.RSAPublicNumbers(65537, 2**2047 + 1).public_key(), 'RS256', {'n', 'e'}),
    (NEW.public_key(), 'ES256', {'crv', 'x', 'y'}),
    (ec.generate_private_key(ec.SECP384R1()).public_key(), 'ES384', {'crv', 'x', 'y'}),
    (ec.generate_private_key(ec.SECP521R1()).public_key(), 'ES512', {'crv', 'x', 'y'}),
])  # fmt: skip
def test_a_published_key_has_its_algorithm_and_the_members_that_kubernetes_publishes(key, algorithm, members):
    published = verifier(key).jwk()
    assert published['alg'] == algorithm
    assert set(published) == {'use', 'kty', 'kid', 'alg', *members}
