"""What the saved cluster's authority has left in objects: its certificate, and what it has signed."""

import base64
import contextlib
import re
from collections.abc import Iterator

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from kcore.meta.objects import Obj, get_path, spec_of
from kubeling.cluster.pki.certificates import DAMAGE, SERVER, Authority

AUTHORITIES_MAX = 16
_CERTIFICATE = re.compile(rb'-----BEGIN CERTIFICATE-----[\sA-Za-z0-9+/=]+-----END CERTIFICATE-----')
_WRONG = (*DAMAGE, TypeError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType)


class Earlier:
    """The certificates of a saved cluster's authority. It has several after a rotation."""

    def __init__(self, pem: str) -> None:
        self._roots = [*certificates(pem.encode())][:AUTHORITIES_MAX]

    def renew(self, plural: str, obj: Obj, new: Authority) -> None:
        """Make an object trust the new authority instead, and have that sign its serving certificates."""

        def renewed(found: re.Match[bytes]) -> bytes:
            with contextlib.suppress(*_WRONG):
                certificate = x509.load_pem_x509_certificate(found[0])
                if certificate in self._roots:
                    return new.certificate_pem.strip()
                if self._has_signed(certificate) and only_serves(certificate):
                    return new.sign_again(certificate).strip()
            return found[0]

        for holder, name, is_base64 in _places(plural, obj):
            before = _decoded(holder[name], is_base64)
            after = _CERTIFICATE.sub(renewed, before)
            if after != before:
                holder[name] = (base64.b64encode(after) if is_base64 else after).decode()

    def has_issued(self, certificate: x509.Certificate) -> bool:
        """Whether this authority has signed a certificate that is not one of its own."""
        return certificate not in self._roots and self._has_signed(certificate)

    def _has_signed(self, certificate: x509.Certificate) -> bool:
        for root in self._roots:
            with contextlib.suppress(InvalidSignature, *_WRONG):
                certificate.verify_directly_issued_by(root)
                return True
        return False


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


def certificates(text: bytes) -> Iterator[x509.Certificate]:
    for block in _CERTIFICATE.findall(text):
        with contextlib.suppress(*_WRONG):
            yield x509.load_pem_x509_certificate(block)


def only_serves(certificate: x509.Certificate) -> bool:
    with contextlib.suppress(x509.ExtensionNotFound, *_WRONG):
        return [*certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value] == [SERVER]
    return False
