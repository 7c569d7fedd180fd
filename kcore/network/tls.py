"""TLS with certificates that are read again when their files change, so that they rotate without a restart.

OpenSSL cannot make a context in use forget an authority. So a change makes a new context: a listening socket gets it at
the next handshake, where the server-name callback may exchange contexts; a client calls `client()` each time.
Session tickets are off: a resumed session would skip verification against the changed files.

While only half of a key pair has been replaced, the old pair stays in use.
"""

import asyncio
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.loggers import LibraryLogger

ClientTls = Callable[[], ssl.SSLContext] | None
"""Returns the TLS context for each new connection, or None for clear text."""
log = LibraryLogger('kcore.tls')


class BadCertificate(BadSetting):
    """A certificate, key or CA file is unusable. The message names the files."""


class _Certificate(dict[str, Any]):
    """A decoded certificate. A plain dict cannot be referred to weakly."""


_certificates: WeakValueDictionary[bytes, _Certificate] = WeakValueDictionary()
"""The certificates of the open connections' peers, by their DER form."""


class _Session(ssl.SSLObject):
    """A connection that shares its peer's decoded certificate with the other connections of that peer.

    The event loop keeps it for each connection. A private node's certificate names 256 addresses, and decodes to 45 kB.
    """

    _certificate: _Certificate
    """It keeps the shared one alive."""

    def getpeercert(self, binary_form: bool = False) -> Any:
        encoded = super().getpeercert(binary_form=True)
        if binary_form or encoded is None:
            return encoded
        self._certificate = _certificates.get(encoded) or _Certificate(super().getpeercert() or {})
        _certificates[encoded] = self._certificate
        return self._certificate


class Identity:
    """A certificate with its key, and the authorities that sign the other side's."""

    def __init__(
        self,
        env: Env,
        pair: tuple[Path, Path] | None,
        authorities: Sequence[Path],
        *,
        client_certificates: ssl.VerifyMode = ssl.CERT_REQUIRED,
        protocols: Sequence[str] = (),
        trusted: Callable[[], str] = str,
    ) -> None:
        """`pair`: certificate (or chain) and key; a pure client may have none. `client_certificates`: for servers only.

        `trusted`: further authorities as PEM, asked for each connection.
        Raises BadCertificate.
        """
        self._env = env
        self._pair = pair
        self._authorities = tuple(authorities)
        self._trusted = trusted
        self._verify = client_certificates
        self._protocols = list(protocols)
        self._sides: dict[Callable[[], ssl.SSLContext], tuple[list[bytes], ssl.SSLContext]] = {}

    def server(self) -> ssl.SSLContext:
        """The context for a listening socket. Every handshake uses the files as they are at that time."""
        context = self._made(self._serving)

        def renew(connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
            connection.context = self._current(self._serving)

        context.sni_callback = renew
        return context

    def client(self) -> ssl.SSLContext:
        """The context for the next connection, reused while the files are unchanged. Raises BadCertificate."""
        return self._current(self._dialling)

    def _current(self, side: Callable[[], ssl.SSLContext]) -> ssl.SSLContext:
        known = self._sides.get(side)
        if known is None:
            return self._made(side)
        try:
            if self._contents() == known[0]:
                return known[1]
            context = self._made(side)
        except BadCertificate as e:  # half of a pair has been replaced, perhaps: the other half will follow
            log.warning('certificates were not read anew', err=str(e))
            return known[1]
        log.info('certificates were read anew', file=str(self._pair[0] if self._pair else self._authorities[0]))
        return context

    def _made(self, side: Callable[[], ssl.SSLContext]) -> ssl.SSLContext:
        contents = self._contents()
        context = side()
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.sslobject_class = _Session
        self._sides[side] = contents, context
        return context

    def _contents(self) -> list[bytes]:
        try:
            return [*map(self._env.disk.read, (*(self._pair or ()), *self._authorities)), self._trusted().encode()]
        except OSError as e:
            raise BadCertificate(f'{e.filename}: {e.strerror}') from e

    def _serving(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.verify_mode = self._verify
        context.num_tickets = 0
        context.options |= ssl.OP_NO_TICKET
        if self._protocols:
            context.set_alpn_protocols(self._protocols)
        return self._filled(context)

    def _dialling(self) -> ssl.SSLContext:
        return self._filled(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

    def _filled(self, context: ssl.SSLContext) -> ssl.SSLContext:
        if self._pair is not None:
            cert, key = self._pair
            try:
                context.load_cert_chain(cert, key)
            except ssl.SSLError as e:
                alien = e.reason == 'KEY_VALUES_MISMATCH'
                what = 'do not belong together' if alien else f'are no certificate and key in PEM form ({e})'
                raise BadCertificate(f'{cert} and {key} {what}') from e
        for file in self._authorities:
            try:
                context.load_verify_locations(file)
            except ssl.SSLError as e:
                raise BadCertificate(f'{file}: no CA certificate in PEM form ({e})') from e
        further = self._trusted()
        if further:
            context.load_verify_locations(cadata=further)
        return context


class Unbelieved(ConnectionError):
    """The peer closed the connection without data right after the handshake, as when it refuses our certificate."""


def lost(transport: asyncio.BaseTransport | None, e: Exception | None) -> Exception | None:
    """The error for a connection that ended before any data. asyncio's servers refuse certificates without an alert."""
    encrypted = transport is not None and transport.get_extra_info('ssl_object') is not None
    return Unbelieved() if encrypted and not isinstance(e, ssl.SSLError) else e


def trouble(e: BaseException | None) -> str:
    """A readable explanation if a certificate caused this connection failure; else empty."""
    if isinstance(e, BadCertificate):
        return str(e)
    if isinstance(e, Unbelieved):
        return 'it closed the connection after the handshake, as when it does not believe our certificate'
    if isinstance(e, ssl.SSLCertVerificationError):
        return f'its certificate is not believed: {e.verify_message}'
    if isinstance(e, ssl.SSLError):
        reason = (e.reason or str(e)).lower().replace('_', ' ')
        return f'it does not believe our certificate: {reason}' if 'alert' in reason else f'no TLS with it: {reason}'
    return ''
