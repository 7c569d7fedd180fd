"""Who makes a call: the user of its token, or else the common name of its certificate.

A token is signed with the replicated secret, so every member accepts it, and a login costs no log entry. As with etcd's
simple tokens, it ends when it was not used for its time to live, and when its user's password changes. Members learn of
each other's uses through `kstore.etcdapi.uses`. That takes time, so a token may last a tenth longer.
"""

import base64
import hmac
from collections import Counter, OrderedDict
from typing import NamedTuple

from kcore.env import Clock
from kcore.network.grpc.calls import Call
from kstore.command import Caller
from kstore.config import StoreConfig
from kstore.errors import Denied
from kstore.etcdapi.uses import Uses
from kstore.member.access import certificate_user
from kstore.state.auth import INVALID_TOKEN
from kstore.state.fsm import StoreFsm
from kstore.wire import pack, unpack

TOKENS_MAX = 10_000
"""Tokens whose last use a member remembers. The one idle longest is forgotten, and then counts from its record."""


class _Use(NamedTuple):
    caller: Caller
    secret: bytes
    at: float
    noted_at: float
    """When `Uses` last learnt of a use, or when the token was issued."""


class Callers:
    """Issues and verifies tokens, which have the form `signature.claims.auth revision`."""

    def __init__(self, config: StoreConfig, fsm: StoreFsm, clock: Clock, uses: Uses) -> None:
        self._config = config
        self._fsm = fsm
        self._clock = clock
        self._used: OrderedDict[bytes, _Use] = OrderedDict()
        self._uses = uses
        self._kept: Counter[bytes] = Counter()
        """The tokens of open streams of renewals, each with the number of its streams."""
        uses.in_use = self._kept

    def of(self, call: Call) -> Caller | None:
        """The caller; None in a store at level 1. Raises Denied for an invalid token."""
        if self._fsm.level == 1:
            return None
        if self._fsm.auth.accounts.enabled:
            token = _token(call)
            if token:
                return self.verify(token)
        return certificate_user(self._config, None if call.is_gateway else call.peer_certificate)

    def keep(self, call: Call) -> None:
        """Let the call's token count as in use while the call is open, if it is valid now."""
        token = _token(call)
        if not token or not self._fsm.auth.enabled:
            return
        try:
            self.verify(token)
        except Denied:
            return  # the call's first message reports it

        def release() -> None:
            self._kept[token] -= 1
            if not self._kept[token]:
                del self._kept[token]
            self._uses.note(token)
            use = self._used.get(token)
            if use:
                self._used[token] = use._replace(at=self._clock.monotonic())

        self._kept[token] += 1
        self._uses.wake()
        call.when_closed(release)

    def is_ahead(self, call: Call) -> bool:
        """Whether the call has a token from a member that had applied changes of auth which this one has not."""
        token = _token(call)
        if not token:
            return False
        revision = token.rpartition(b'.')[2][:20]
        if not revision.isdigit():
            return False
        accounts = self._fsm.auth.accounts
        return (int(revision), True) > (accounts.revision, bool(accounts.secret))

    def issue(self, caller: Caller) -> str:
        claims = _encode(pack((*caller, self._clock.wall().timestamp())))
        signed = b'%s.%d' % (claims, self._fsm.auth.accounts.revision)
        token = b'%s.%s' % (self._signature(signed), signed)
        self._remember(token, caller, self._clock.monotonic())
        return token.decode()

    def verify(self, token: bytes) -> Caller:
        """The caller of a token, whose time to live begins again. Raises Denied."""
        secret = self._fsm.auth.accounts.secret
        ttl_s = self._config.auth_token_ttl_s
        now = self._clock.monotonic()
        use = self._used.get(token)
        if use is not None and use.secret == secret and now - use.at < ttl_s:
            caller = use.caller
            noted_at = use.noted_at
        else:
            signature, _, signed = token.partition(b'.')
            if not secret or not hmac.compare_digest(signature, self._signature(signed)):
                raise Denied(INVALID_TOKEN)
            name, since, issued = unpack(base64.urlsafe_b64decode(signed.partition(b'.')[0] + b'=='))
            age_s = self._clock.wall().timestamp() - issued
            if age_s >= self._uses.valid_s and token not in self._kept and not self._uses.is_recent(token):
                raise Denied(INVALID_TOKEN)
            caller = Caller(name, since)
            noted_at = now - age_s
        self._fsm.auth.check_known(caller)
        if now - noted_at >= self._uses.interval_s:
            self._uses.note(token)
            noted_at = now
        self._remember(token, caller, noted_at)
        return caller

    def _signature(self, signed: bytes) -> bytes:
        return _encode(hmac.digest(self._fsm.auth.accounts.secret, signed, 'sha256')[:18])

    def _remember(self, token: bytes, caller: Caller, noted_at: float) -> None:
        self._used[token] = _Use(caller, self._fsm.auth.accounts.secret, self._clock.monotonic(), noted_at)
        self._used.move_to_end(token)
        if len(self._used) > TOKENS_MAX:
            self._used.popitem(last=False)


def _token(call: Call) -> bytes:
    return (call.metadata.get(b'token') or call.metadata.get(b'authorization', b'')).removeprefix(b'Bearer ')


def _encode(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b'=')
