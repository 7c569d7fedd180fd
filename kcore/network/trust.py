"""TLS to servers that others have set up: certificates are judged as in Go, on every version of Python.

Source: Go crypto/x509 (verify.go); python/cpython#107361.
"""

import ssl
from datetime import datetime

from kcore.network.pem_files import as_file

_DEPTH_ZERO_SELF_SIGNED = 18
"""OpenSSL's verification result for a self-signed server certificate."""
_UNKNOWN_AUTHORITY = frozenset((2, _DEPTH_ZERO_SELF_SIGNED, 19, 20, 21))
"""The results for a chain that leads to no trusted authority."""
_HOSTNAME_MISMATCH = 62
_NO_NAMES = 'the certificate has no subjectAltName, and its common name does not count'
SYSTEM_SETTING = 'SSL_CERT_FILE or SSL_CERT_DIR'


class _Context(ssl.SSLContext):
    authorities_setting = ''
    """Where a user names the authorities of this context."""


def foreign_client(
    cadata: str | None = None,
    cafile: str | None = None,
    *,
    pair: tuple[bytes, bytes] | None = None,
    insecure: bool = False,
    setting: str = '',
) -> ssl.SSLContext:
    """A client's context; without an authority it trusts the system's. Raises ssl.SSLError, OSError.

    Python's default refuses authorities without a key usage or key identifiers, such as those from a plain
    `openssl req -x509`. Go accepts them, and an intermediate authority in place of a root.

    pair:      the client's certificate and key as PEM.
    insecure:  do not verify the server.
    setting:   where the user names this server's authority. The error for an unknown one says so.
    """
    context = _Context(ssl.PROTOCOL_TLS_CLIENT)
    context.authorities_setting = setting
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    context.hostname_checks_common_name = False
    context.sslobject_class = _Connection
    context.sslsocket_class = _Socket
    if insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif cadata or cafile:
        # Comments between certificates may be any text, but Python takes only ASCII.
        context.load_verify_locations(cafile, cadata=cadata.encode('ascii', 'ignore').decode() if cadata else None)
    else:
        from kcore.network.system_authorities import trust_system  # noqa: PLC0415 — a kubeconfig has its own

        trust_system(context)
        context.authorities_setting = f'{setting}, or {SYSTEM_SETTING}' if setting else SYSTEM_SETTING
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
            raise _explained(e, self) from None


class _Socket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        try:
            super().do_handshake(block)
        except ssl.SSLCertVerificationError as e:
            raise _explained(e, self) from None


def _explained(e: ssl.SSLCertVerificationError, connection: _Connection | _Socket) -> ssl.SSLCertVerificationError:
    """The error with its remedy, or with what lets the caller judge the certificate as Go does."""
    chain = connection._sslobj.get_unverified_chain()  # type: ignore[union-attr]  # the public one gives no names
    setting = getattr(connection.context, 'authorities_setting', '')
    if e.verify_code == _HOSTNAME_MISMATCH and chain and not chain[0].get_info().get('subjectAltName'):
        _reword(e, _NO_NAMES)
    elif e.verify_code in _UNKNOWN_AUTHORITY and setting:
        _reword(e, f'{e.verify_message}; to trust its CA, name it in {setting}')
    if e.verify_code != _DEPTH_ZERO_SELF_SIGNED or not chain:
        return e
    refusal = SelfIssued(*e.args)
    vars(refusal).update(vars(e), context=connection.context, pem=chain[0].public_bytes())
    return refusal


def _reword(e: ssl.SSLCertVerificationError, text: str) -> None:
    e.verify_message = e.strerror = text
    e.args = (e.errno, text)
