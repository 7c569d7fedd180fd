"""What the saved cluster's authority has left in objects: its certificate, what it has signed, and perhaps its keys."""

from __future__ import annotations

import base64
import contextlib
import re
from collections.abc import Iterator

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from kcore.env import Env
from kcore.meta.objects import Obj, get_path, spec_of
from kctl.local.layout import Layout
from kctl.local.pki import DAMAGE, SERVER, Authority
from kctl.local.plan import SECRET_KEYS, TOKEN_KEY

AUTHORITIES_MAX = 16
_CERTIFICATE = re.compile(rb'-----BEGIN CERTIFICATE-----[\sA-Za-z0-9+/=]+-----END CERTIFICATE-----')
_ENCODED = re.compile(rb'LS0tLS1CRUdJTi[A-Za-z0-9+/]+')
"""PEM in base64, as a kubeconfig has it."""
_WRONG = (*DAMAGE, TypeError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType)


class Earlier:
    """The certificates of a saved cluster's authority. It has several after a rotation."""

    def __init__(self, pem: str) -> None:
        self._roots = [*_certificates(pem.encode())][:AUTHORITIES_MAX]

    def renew(self, plural: str, obj: Obj, new: Authority) -> None:
        """Make an object trust the new authority instead, and have that sign its serving certificates."""

        def renewed(found: re.Match[bytes]) -> bytes:
            with contextlib.suppress(*_WRONG):
                certificate = x509.load_pem_x509_certificate(found[0])
                if certificate in self._roots:
                    return new.certificate_pem.strip()
                if self._has_signed(certificate) and _only_serves(certificate):
                    return new.sign_again(certificate).strip()
            return found[0]

        for holder, name, is_base64 in _places(plural, obj):
            if (after := _CERTIFICATE.sub(renewed, before := _decoded(holder[name], is_base64))) != before:
                holder[name] = (base64.b64encode(after) if is_base64 else after).decode()

    def opens(self, plural: str, obj: Obj) -> bool:
        """Whether an object has a client certificate of this authority."""
        found = (one for text in _texts(plural, obj) for one in _certificates(text) if one not in self._roots)
        return any(self._has_signed(one) and not _only_serves(one) for one in found)

    def _has_signed(self, certificate: x509.Certificate) -> bool:
        for root in self._roots:
            with contextlib.suppress(InvalidSignature, *_WRONG):
                certificate.verify_directly_issued_by(root)
                return True
        return False


class Keys:
    """The keys that must not be in the file. Users give some to an operator, such as cert-manager."""

    def __init__(self, layout: Layout, env: Env) -> None:
        self._samples: dict[bytes, str] = {}
        for name in ('ca.key', 'front-proxy-ca.key', 'store-ca.key', f'{TOKEN_KEY}.key', SECRET_KEYS):
            words = env.disk.read(layout.pki / name).split()
            self._samples |= dict.fromkeys((word for word in words if len(word) >= 44), f'pki/{name}')

    def within(self, plural: str, obj: Obj) -> str:
        """The file of a key that an object has; empty if it has none."""
        return next((file for text in _texts(plural, obj) for key, file in self._samples.items() if key in text), '')


def _places(plural: str, obj: Obj) -> Iterator[tuple[Obj, str, bool]]:
    """The fields that may have PEM: the map, the key, and whether the value is in base64."""
    if plural in {'secrets', 'configmaps'}:
        for field, is_base64 in (('data', plural == 'secrets'), ('binaryData', True)):
            yield from ((obj[field], name, is_base64) for name in obj.get(field) or ())
    elif plural.startswith(('admissionregistration.k8s.io/', 'apiregistration.k8s.io/', 'apiextensions.k8s.io/')):
        clients = [hook.get('clientConfig') for hook in obj.get('webhooks') or ()]
        clients += spec_of(obj), get_path(obj, 'spec.conversion.webhook.clientConfig')
        yield from ((client, 'caBundle', True) for client in clients if client and client.get('caBundle'))


def _decoded(value: str | None, is_base64: bool) -> bytes:
    return base64.b64decode(value or '') if is_base64 else (value or '').encode()


def _texts(plural: str, obj: Obj) -> Iterator[bytes]:
    for holder, name, is_base64 in _places(plural, obj):
        yield (text := _decoded(holder[name], is_base64))
        yield from (base64.b64decode(found[: len(found) // 4 * 4]) for found in _ENCODED.findall(text))


def _certificates(text: bytes) -> Iterator[x509.Certificate]:
    for block in _CERTIFICATE.findall(text):
        with contextlib.suppress(*_WRONG):
            yield x509.load_pem_x509_certificate(block)


def _only_serves(certificate: x509.Certificate) -> bool:
    with contextlib.suppress(x509.ExtensionNotFound, *_WRONG):
        return [*certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value] == [SERVER]
    return False
