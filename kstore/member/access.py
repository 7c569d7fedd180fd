"""Auth on the native protocol: it is open to root alone, and a peer must prove that it is one.

A native client's user is its certificate's common name. A member that dials a peer sends a secret in its hello, and
gives the secret's hash to anyone who asks. The peer checks the secret by dialling that member's configured address and
asking for the hash. So only the process that listens at that address can act as the member.

A member that has missed a join refuses the newcomer until it has caught up, or until its `--peers` names the newcomer.
"""

import asyncio
import hashlib
import hmac
import secrets
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import structlog

from kcore.env import Env
from kcore.ip import split_address
from kcore.network.tls import BadCertificate, ClientTls
from kcore.tasks import start_detached
from kstore.command import STAMPED, Caller, stamp
from kstore.config import StoreConfig
from kstore.errors import BadRequest, Denied
from kstore.member.connection import Connection, common_name
from kstore.replication.peers import DIAL_TIMEOUT_S, PeerLink
from kstore.state.auth import ROOT
from kstore.state.fsm import StoreFsm
from kstore.wire import Hello, Role, cluster_id

log = structlog.get_logger('kstore.access')

REFUSAL_S = 1.0
"""How long a refused peer is kept waiting, so that it does not dial again at once."""
_NOBODY = Caller('')


def certificate_user(config: StoreConfig, certificate: Mapping[str, Any] | None) -> Caller:
    """The user that a verified certificate names. The name is empty if it names none."""
    if not certificate:
        return _NOBODY
    name = common_name(certificate)
    if name and name in config.root_common_names:
        return Caller(ROOT)
    return Caller(name if config.certificate_users else '')


class Access:
    """Checks the native connections of one member."""

    def __init__(self, config: StoreConfig, env: Env, fsm: StoreFsm, members: Callable[[], Mapping[int, str]]) -> None:
        self._config = config
        self._env = env
        self._fsm = fsm
        self._members = members
        self._key = secrets.token_bytes(32)
        self.tls: ClientTls = None
        """The TLS settings for connections to peers."""

    # -- clients -------------------------------------------------------------------------------------------------

    def check(self, connection: Connection) -> None:
        """Raise Denied if auth is enabled and the client is not root."""
        if not self._fsm.auth.accounts.enabled:
            return
        try:
            self._fsm.auth.check_root(certificate_user(self._config, connection.certificate))
        except Denied:
            raise Denied(
                'auth is enabled: use etcdctl, or a certificate whose common name is a user with the role root'
            ) from None

    def stamped(self, connection: Connection, command: bytes) -> bytes:
        """A client's command with its caller. Raises BadRequest if it names one itself.

        Auth may be enabled before the command is applied, so it gets its caller as soon as the level allows.
        """
        if command.startswith(STAMPED):
            raise BadRequest('malformed command')
        if self._fsm.level == 1 or not connection.certificate:
            return command
        connection.stamp = connection.stamp or stamp(certificate_user(self._config, connection.certificate), b'')
        return connection.stamp + command

    # -- peers ---------------------------------------------------------------------------------------------------

    def secret_for(self, peer: int) -> bytes:
        return hmac.digest(self._key, b'%d' % peer, 'sha256')

    def proof_for(self, peer: int) -> bytes:
        return hashlib.sha256(self.secret_for(peer)).digest()

    def check_peers(self, connections: Iterable[Connection]) -> None:
        """If auth is enabled, hold the frames of each peer until it is proved, and close its connection otherwise."""
        if self._fsm.auth.enabled:
            for connection in connections:
                if connection.peer:
                    secret = connection.hold()
                    if secret is not None:
                        start_detached('peer check', self._check_peer(connection, secret))

    async def _check_peer(self, connection: Connection, secret: bytes) -> None:
        address = self._members().get(connection.peer, '')
        try:
            if address and hmac.compare_digest(await self._ask(connection.peer), hashlib.sha256(secret).digest()):
                connection.release()
                return
            why = f'auth is enabled, and it is not the member at {address or "any known address"}'
        except (OSError, TimeoutError, BadCertificate) as e:
            why = f'auth is enabled, and {address} did not confirm it: {e!r}'
        log.warning('connection refused', client=connection.name, peer=connection.peer, err=why)
        try:
            await asyncio.sleep(REFUSAL_S)
        finally:
            connection.close()

    async def _ask(self, peer: int) -> bytes:
        """The hash of the secret that the member at the peer's address has for this one."""
        link = PeerLink(Hello(Role.CLIENT, cluster_id(self._config.cluster), self._config.id), peer)
        host, port = split_address(self._members()[peer])
        try:
            async with asyncio.timeout(DIAL_TIMEOUT_S):
                await self._env.net.connect(lambda: link, host, port, tls=self.tls and self.tls())
                await link.ready
        finally:
            link.close()
        return link.theirs.proof if link.theirs else b''
