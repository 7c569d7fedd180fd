"""The service account tokens of one pod, and when they are renewed. Source: pkg/kubelet/token/token_manager.go.

A token expires by the wall clock. That clock also advances while the machine is suspended, and it can be set back.
"""

import math
from dataclasses import dataclass

from kcore.ages import SKEW_S
from kcore.meta.objects import Obj
from knode.pods.host import NodeServices

TOKEN_AGE = 0.8
"""The part of its lifetime after which a token is renewed."""
TOKEN_AGE_MAX_S = 86_400.0
DOUBTED_S = 60.0
"""How long a token is used if the clock of its API server disagrees with this node's."""


@dataclass(frozen=True, slots=True)
class _Token:
    text: str
    issued_at: float
    renew_at: float

    def due_in_s(self, now: float) -> float:
        return max(0.0, self.renew_at - now) if now >= self.issued_at else 0.0


def _renew_in_s(expires_s: int, issuer_ahead_s: float) -> float:
    """The time until a new token is renewed. Other API servers may refuse one that a wrong clock has dated."""
    if abs(issuer_ahead_s) > SKEW_S:
        return DOUBTED_S
    age_s = max(0.0, -issuer_ahead_s)  # by this node's clock, the token of a server that is behind is not new
    return min(TOKEN_AGE * expires_s, TOKEN_AGE_MAX_S) - age_s


class Tokens:
    """Caches and renews the service account tokens of one pod."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host
        self._tokens: dict[tuple[str, int], _Token] = {}

    async def get(self, pod: Obj, audience: str, expires_s: int) -> str:
        """The pod's token for an audience, requested anew when it is due. Raises ClientError."""
        now = self._now()
        token = self._tokens.get((audience, expires_s))
        if token is None or not token.due_in_s(now):
            text, issuer_ahead_s = await self._host.objects.token(pod, audience, expires_s)
            token = _Token(text, now, now + _renew_in_s(expires_s, issuer_ahead_s))
            self._tokens[audience, expires_s] = token
        return token.text

    def due_in_s(self) -> float:
        """Seconds until the first token has to be renewed; 0: now."""
        now = self._now()
        return min((token.due_in_s(now) for token in self._tokens.values()), default=math.inf)

    def _now(self) -> float:
        return self._host.env.clock.wall().timestamp()
