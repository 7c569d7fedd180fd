"""TLS handshakes that ask for a client certificate.

The `ssl` module ends a handshake at an invalid certificate, but nginx answers 400, and some modes leave the decision to
the backend. So these connections use pyOpenSSL, behind the part of `ssl`'s interface that an event loop calls.
"""

import contextlib
import ssl
from collections.abc import Callable
from functools import partial
from typing import Any

from cryptography import x509
from OpenSSL import SSL, crypto

from kcore.caches import FILE_BYTES_MAX, sized_cache
from kcore.network.pem_files import as_file
from kingress.routing.certificates import HTTP_PROTOCOLS, Pair
from kingress.routing.clients import handshake_result
from kingress.routing.messages import ClientCertificate, Verifier

CHUNK_BYTES = 64 * 1024
_ERRORS = {
    code: name.removeprefix('ERR_').lower().replace('_', ' ')
    for name, code in vars(SSL.X509VerificationCodes).items()
    if name.startswith('ERR_')
}


class MutualContext(ssl.SSLContext):
    """The TLS settings for one server certificate and one verifier of clients."""

    openssl: SSL.Context
    verifier: Verifier

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_: object, **__: object) -> Any:
        return MutualConnection(self, incoming, outgoing)


@sized_cache(256, FILE_BYTES_MAX)
def mutual_context(pair: Pair, verifier: Verifier) -> MutualContext:
    """A context that serves `pair` and asks for a client certificate. Raises SSLError."""
    context = MutualContext(ssl.PROTOCOL_TLS_SERVER)
    context.verifier = verifier
    context.openssl = openssl = SSL.Context(SSL.TLS_SERVER_METHOD)
    openssl.set_min_proto_version(SSL.TLS1_2_VERSION)
    openssl.set_cipher_list(':'.join(cipher['name'] for cipher in context.get_ciphers()).encode())
    openssl.set_options(SSL.OP_NO_RENEGOTIATION | SSL.OP_NO_TICKET)
    openssl.set_session_cache_mode(SSL.SESS_CACHE_OFF)  # a resumed session would skip the verification
    openssl.set_alpn_select_callback(_choose_protocol)
    try:
        with as_file(pair) as path:
            openssl.use_certificate_chain_file(path)
            openssl.use_privatekey_file(path)
        _trust(openssl, verifier)
    except (SSL.Error, crypto.Error) as e:
        raise ssl.SSLError(str(e)) from None
    return context


def _trust(openssl: SSL.Context, verifier: Verifier) -> None:
    store = openssl.get_cert_store()
    assert store is not None
    with as_file([verifier.authorities, verifier.revocations]) as path:
        openssl.load_verify_locations(path)
    for authority in x509.load_pem_x509_certificates(verifier.authorities):
        openssl.add_client_ca(authority)
    if verifier.revocations:
        store.set_flags(crypto.X509StoreFlags.CRL_CHECK | crypto.X509StoreFlags.CRL_CHECK_ALL)
    else:
        store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN)
    openssl.set_verify_depth(verifier.depth)
    openssl.set_verify(SSL.VERIFY_PEER | (SSL.VERIFY_FAIL_IF_NO_PEER_CERT if verifier.strict else 0), _note_error)


def _note_error(connection: SSL.Connection, _: crypto.X509, code: int, depth: int, is_valid: int) -> bool:
    """Record the result of one step of the verification. Returns whether the handshake goes on."""
    verifier, errors = connection.get_app_data()
    if not is_valid:
        errors.append(_ERRORS.get(code, f'error {code}'))
    return bool(is_valid) or not verifier.strict


def _choose_protocol(_: SSL.Connection, offered: list[bytes]) -> Any:
    return next((name for name in map(str.encode, HTTP_PROTOCOLS) if name in offered), SSL.NO_OVERLAPPING_PROTOCOLS)


class MutualConnection:
    """The server's side of one connection, with the methods and errors of `ssl.SSLObject`."""

    certificate: ClientCertificate
    """The result of the handshake."""

    def __init__(self, context: MutualContext, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO) -> None:
        self._verifier = context.verifier
        self._incoming = incoming
        self._outgoing = outgoing
        self._errors: list[str] = []
        self._failure: str | None = None
        self._has_input = False
        self._openssl = SSL.Connection(context.openssl)
        self._openssl.set_app_data((context.verifier, self._errors))
        self._openssl.set_accept_state()

    def _call[T](self, operation: Callable[[], T]) -> T:
        try:
            return operation()
        except SSL.WantReadError:
            self._has_input = False
            raise ssl.SSLWantReadError from None
        except SSL.ZeroReturnError:
            raise ssl.SSLZeroReturnError from None
        except SSL.Error as e:
            raise ssl.SSLError(str(e)) from None
        finally:
            with contextlib.suppress(SSL.WantReadError):
                while True:
                    self._outgoing.write(self._openssl.bio_read(CHUNK_BYTES))

    def _take_input(self) -> None:
        if self._incoming.pending:
            self._openssl.bio_write(self._incoming.read())
            self._has_input = True

    def do_handshake(self) -> None:
        if self._failure is not None:
            raise ssl.SSLError(self._failure)
        self._take_input()
        try:
            self._call(self._openssl.do_handshake)
        except ssl.SSLWantReadError:
            raise
        except ssl.SSLError as e:
            # The error is put off, because uvloop would drop the alert that tells the client what is wrong.
            self._failure = str(e)
            raise ssl.SSLWantReadError from None
        try:
            presented = self._openssl.get_peer_certificate(as_cryptography=True)
            self.certificate = handshake_result(self._verifier, presented, self._errors)
        except (ValueError, x509.InvalidVersion) as e:
            raise ssl.SSLError(f'the client certificate cannot be read: {e}') from None

    def pending(self) -> int:
        """Nonzero while `read` may return data without further input."""
        return int(self._has_input)

    def read(self, size: int) -> bytes:
        self._take_input()
        try:
            return self._call(partial(self._openssl.recv, min(size, CHUNK_BYTES)))
        except ssl.SSLZeroReturnError:
            return b''

    def write(self, data: bytes) -> int:
        return self._call(partial(self._openssl.sendall, data))

    def unwrap(self) -> None:
        self._take_input()
        if not self._call(self._openssl.shutdown):
            raise ssl.SSLWantReadError

    def getpeercert(self) -> None:
        """Report nothing. An event loop only copies these three into the transport's extra info."""

    cipher = compression = getpeercert
