"""TLS to servers that others have set up: certificates are judged as in Go, on every version of Python.

Source: Go crypto/x509 (verify.go); python/cpython#107361.
"""

from __future__ import annotations

import ssl
from datetime import datetime

from kcore.network.pem_files import as_file

_DEPTH_ZERO_SELF_SIGNED = 18
"""OpenSSL's verification result for a self-signed server certificate."""
_HOSTNAME_MISMATCH = 62
_NO_NAMES = 'the certificate has no subjectAltName, and its common name does not count'


def foreign_client(
    cadata: str | None = None,
    cafile: str | None = None,
    *,
    pair: tuple[bytes, bytes] | None = None,
    insecure: bool = False,
) -> ssl.SSLContext:
    """A client's context; without an authority it trusts the system's. Raises ssl.SSLError, OSError.

    From 3.13 on, Python's default refuses authorities without a key usage or key identifiers, such as those from a
    plain `openssl req -x509`. Before 3.13 it refuses an intermediate authority in place of a root. Go accepts both.

    pair:      the client's certificate and key as PEM.
    insecure:  do not verify the server.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    context.hostname_checks_common_name = False
    context.sslobject_class = _Connection
    if insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif cadata or cafile:
        # Comments between certificates may be any text, but Python takes only ASCII.
        context.load_verify_locations(cafile, cadata=cadata.encode('ascii', 'ignore').decode() if cadata else None)
    else:
        context.load_default_certs()
    if pair is not None:
        with as_file(pair) as path:
            context.load_cert_chain(path)
    return context


class SelfIssued(ssl.SSLCertVerificationError):
    """The server's certificate has the same subject as its issuer (often none) and no key identifiers.

    OpenSSL calls it self-signed without looking at the signature. Go checks the signature.
    """

    context: ssl.SSLContext
    pem: str

    def trust_if_signed(self, now: datetime) -> bool:
        """Add the certificate to the context's trusted ones if a valid authority of the context signed it.

        OpenSSL still checks its host names, dates and purpose at every handshake.
        """
        from kcore.network.issuers import signed_leaf  # noqa: PLC0415 — cryptography is slow to import and rarely needed

        signed = any(signed_leaf(self.pem, ca, now) for ca in self.context.get_ca_certs(binary_form=True))
        if signed:
            self.context.load_verify_locations(cadata=self.pem)
        return signed


class _Connection(ssl.SSLObject):
    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLCertVerificationError as e:
            chain = self._sslobj.get_unverified_chain()  # type: ignore[attr-defined]  # public only from 3.13 on
            if e.verify_code == _HOSTNAME_MISMATCH and chain and not chain[0].get_info().get('subjectAltName'):
                e.verify_message = e.strerror = _NO_NAMES
                e.args = (e.errno, _NO_NAMES)
            if e.verify_code != _DEPTH_ZERO_SELF_SIGNED or not chain:
                raise
            refusal = SelfIssued(*e.args)
            vars(refusal).update(vars(e), context=self.context, pem=chain[0].public_bytes())
            raise refusal from None
