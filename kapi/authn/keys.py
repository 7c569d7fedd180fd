"""Keys that sign service account tokens: one private key signs, several public keys are accepted (rotation).

A key's id is the hash of its public half, so that every API server names the same key the same way and a verifier
finds it in the published set. Source: pkg/serviceaccount/{jwt,openidmetadata}.go.
"""

import base64
import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

import jwt.algorithms
import structlog
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from kcore.bad_setting import BadSetting
from kcore.env import Env

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey
log = structlog.get_logger('kapi.authn.keys')
RELOAD_S = 1.0
"""The shortest interval between two checks of the key files."""
_CURVES = {'secp256r1': 'ES256', 'secp384r1': 'ES384', 'secp521r1': 'ES512'}


class BadKey(BadSetting):
    """A key file that cannot be used; the text names it."""


@dataclass(frozen=True, slots=True)
class Verifier:
    """One public key, with the algorithm that it signs with."""

    id: str
    key: PublicKey
    algorithm: str

    def jwk(self) -> dict[str, Any]:
        """The key as the JSON Web Key that `/openid/v1/jwks` lists."""
        kept = {k: v for k, v in _to_jwk(self.key).items() if k != 'key_ops'}
        return {'use': 'sig', 'alg': self.algorithm, 'kid': self.id, **kept}


def _to_jwk(key: PrivateKey | PublicKey) -> dict[str, Any]:
    if isinstance(key, rsa.RSAPrivateKey | rsa.RSAPublicKey):
        return jwt.algorithms.RSAAlgorithm.to_jwk(key, as_dict=True)
    return jwt.algorithms.ECAlgorithm.to_jwk(key, as_dict=True)


def pyjwk(key: PrivateKey | PublicKey, algorithm: str) -> jwt.PyJWK:
    """The key as PyJWT takes it, bound to one algorithm. PyJWT 2.16 warns about a bare key, and 3 will refuse it.

    Raises PyJWTError if the algorithm is for another type of key.
    """
    return jwt.PyJWK(_to_jwk(key), algorithm)


def verifier(key: PublicKey) -> Verifier:
    der = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    name = base64.urlsafe_b64encode(hashlib.sha256(der).digest()).rstrip(b'=').decode()
    if isinstance(key, rsa.RSAPublicKey):
        return Verifier(name, key, 'RS256')
    if key.curve.name not in _CURVES:
        raise BadKey(f'curve {key.curve.name} cannot sign tokens; use P-256, P-384, P-521 or RSA')
    return Verifier(name, key, _CURVES[key.curve.name])


@dataclass(frozen=True, slots=True)
class KeySet:
    """The signing key, and all keys whose signatures are accepted."""

    signing: jwt.PyJWK
    signer: Verifier
    verifiers: Mapping[str, Verifier]


def key_set(signing: PrivateKey, others: Iterable[PublicKey] = ()) -> KeySet:
    signer = verifier(signing.public_key())
    return KeySet(pyjwk(signing, signer.algorithm), signer, {v.id: v for v in (signer, *map(verifier, others))})


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


class KeySource(Protocol):
    def current(self, *, now: bool = False) -> KeySet:
        """The current keys, as the same object while they are unchanged.

        `now` checks the files even within RELOAD_S.
        """


@dataclass(frozen=True, slots=True)
class FixedKeys:
    """Keys that live as long as the process."""

    keys: KeySet

    def current(self, *, now: bool = False) -> KeySet:
        return self.keys


class KeyFiles:
    """Keys in files, read again when they change: a new key begins to sign without a restart.

    The first private key of `signing` signs; all other keys of all files are accepted.
    """

    def __init__(self, signing: Path, others: Sequence[Path], env: Env) -> None:
        """Load the key files. Raises BadKey, OSError."""
        self._files = (signing, *others)
        self._env = env
        self._contents = self._read()
        self._keys = self._parsed(self._contents)
        self._looked = env.clock.monotonic()

    def current(self, *, now: bool = False) -> KeySet:
        moment = self._env.clock.monotonic()
        if now or moment - self._looked >= RELOAD_S:
            self._looked = moment
            try:
                contents = self._read()
                if contents != self._contents:
                    self._keys = self._parsed(contents)
                    self._contents = contents
                    log.info('keys of service account tokens were read anew', signer=self._keys.signer.id)
            except (BadKey, OSError) as e:
                log.warning('keys of service account tokens were not read anew', err=str(e))
        return self._keys

    def _read(self) -> list[bytes]:
        return [self._env.disk.read(path) for path in self._files]

    def _parsed(self, contents: Sequence[bytes]) -> KeySet:
        signing, *others = sorted(_blocks(contents[0]), key=_is_private, reverse=True)
        private = load_private(self._files[0], signing)
        rest = [load_public(self._files[0], block) for block in others]
        for path, data in zip(self._files[1:], contents[1:], strict=True):
            rest += [load_public(path, block) for block in _blocks(data)]
        return key_set(private, rest)


def _blocks(data: bytes) -> list[bytes]:
    """The PEM blocks of a file, or the whole file if it has none.

    The block with the curve's parameters, which `openssl ecparam -genkey` writes before the key, is left out.
    """
    return re.findall(rb'-----BEGIN (?!EC PARAMETERS).*?-----END [^-]+-----', data, re.DOTALL) or [data]


def _is_private(block: bytes) -> bool:
    return b'PRIVATE KEY' in block


def load_private(path: Path, data: bytes) -> PrivateKey:
    """Parse a private key. Raises BadKey, which names the file."""
    try:
        key = serialization.load_pem_private_key(data, None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as e:
        raise BadKey(f'{path}: no private key in PEM form ({e})') from None
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise BadKey(f'{path}: neither an EC nor an RSA key')
    return key


def load_public(path: Path, data: bytes) -> PublicKey:
    """A public key, that of a certificate, or the public half of a private one. Raises BadKey."""
    if _is_private(data):
        return load_private(path, data).public_key()
    try:
        is_certificate = b'BEGIN CERTIFICATE' in data
        key = x509.load_pem_x509_certificate(data).public_key() if is_certificate else load_pem_public_key(data)
    except (ValueError, UnsupportedAlgorithm) as e:
        raise BadKey(f'{path}: no public key in PEM form ({e})') from None
    if not isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
        raise BadKey(f'{path}: neither an EC nor an RSA key')
    return key
