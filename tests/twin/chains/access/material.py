"""The keys, certificates and uids of one server, which fill in the placeholders of a case."""

import base64
import json
import ssl
import time
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

import jwt
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kapi.authn.keys import pyjwk
from kcore.meta.objects import Obj
from tests.twin.chains.access.case import (
    ABSENT,
    PROVIDER,
    Bearer,
    Certificate,
    FromNow,
    Jwt,
    SigningRequest,
    UidOf,
)
from tests.twin.chains.servers import Server

PEM = serialization.Encoding.PEM
UID = x509.ObjectIdentifier('1.3.6.1.4.1.57683.2')
USAGES: dict[str, list[x509.ExtensionType]] = {
    'client': [x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])],
    'server': [x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])],
    'any': [x509.ExtendedKeyUsage([ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])],
    'encipherment': [x509.KeyUsage(False, False, True, False, False, False, False, False, False)],
    'none': [],
    'ca': [x509.BasicConstraints(ca=True, path_length=None)],
}


class Pair(NamedTuple):
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


class Material:
    def __init__(self, server: Server) -> None:
        self._server = server
        self._keys = {name: ec.generate_private_key(ec.SECP256R1()) for name in ('accounts', 'provider', 'foreign')}
        self._roots = {name: _issue(Certificate(f'{name}-ca', usage='ca')) for name in ('client', 'proxy', 'foreign')}
        self._tokens: dict[tuple[str, bytes], str] = {}
        self.uids: dict[UidOf, str] = {}

    def flags(self) -> list[str]:
        """The flags that make the server trust these CAs and keys."""
        file = self._server.file
        roots = {name: pair.certificate.public_bytes(PEM) for name, pair in self._roots.items()}
        key = file('accounts.key', _private_pem(self._keys['accounts']))
        return [
            f'--client-ca-file={file("clients.crt", self._server.side.authority.certificate_pem + roots["client"])}',
            f'--requestheader-client-ca-file={file("proxies.crt", roots["proxy"])}',
            f'--service-account-key-file={key}',
            f'--service-account-signing-key-file={key}',
        ]

    def provider_keys(self) -> Obj:
        return {'keys': [jwt.algorithms.ECAlgorithm.to_jwk(self._keys['provider'].public_key(), as_dict=True)]}

    def tls(self, wanted: Certificate | None) -> ssl.SSLContext:
        """The context of a client that presents this certificate."""
        context = ssl.create_default_context(cafile=self._server.side.authority.file)
        if wanted is not None:
            issuer = self._roots[wanted.issuer]
            if wanted.intermediate:
                issuer = _issue(Certificate('intermediate', usage='ca'), issuer)
            leaf = _issue(wanted, issuer)
            chain = [leaf, issuer] if wanted.intermediate == 'sent' else [leaf]
            pem = b''.join(pair.certificate.public_bytes(PEM) for pair in chain) + _private_pem(leaf.key)
            context.load_cert_chain(self._server.file('client.key', pem))
        return context

    def filled(self, value: Any) -> Any:
        """A JSON value with real values in place of its placeholders."""
        match value:
            case dict():
                return {key: self.filled(item) for key, item in value.items() if item != ABSENT}
            case list():
                return [*map(self.filled, value)]
            case str():
                return value.replace(PROVIDER, self._server.provider.url)
            case Bearer():
                return value.form.format(self.filled(value.token))
            case Jwt():
                return self._signed(value)
            case FromNow():
                return int(time.time()) + value.seconds
            case UidOf():
                return self.uids.get(value, 'unknown')
            case SigningRequest():
                builder = x509.CertificateSigningRequestBuilder(_subject(Certificate(value.name, ('system:nodes',))))
                return base64.b64encode(builder.sign(self._keys['foreign'], hashes.SHA256()).public_bytes(PEM)).decode()
        return value

    def _signed(self, token: Jwt) -> str:
        """Equal claims give the same text although signatures are random: a legacy token must equal the stored one."""
        payload = json.dumps(self.filled(token.claims)).encode()
        return self._tokens.setdefault(
            (token.key, payload), jwt.PyJWS().encode(payload, pyjwk(self._keys[token.key], 'ES256'))
        )


def _subject(wanted: Certificate) -> x509.Name:
    parts = [(NameOID.ORGANIZATION_NAME, group) for group in wanted.groups]
    parts += [(NameOID.COMMON_NAME, wanted.name), *((UID, uid) for uid in wanted.uids)]
    return x509.Name([x509.NameAttribute(oid, text) for oid, text in parts if text])


def _issue(wanted: Certificate, issuer: Pair | None = None) -> Pair:
    """A certificate with a new key. Without an issuer it is self-signed."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = _subject(wanted)
    end = datetime.now(UTC) + timedelta(days=wanted.days_left)
    signer = issuer.certificate.subject if issuer else subject
    builder = x509.CertificateBuilder(signer, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(end - timedelta(days=2)).not_valid_after(end)
    for extension in USAGES[wanted.usage]:
        builder = builder.add_extension(extension, critical=False)
    return Pair(builder.sign(issuer.key if issuer else key, hashes.SHA256()), key)


def _private_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption())
