"""What all authenticators of tokens share: their interface, their result and their error."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, Protocol

from kapi.authn.user import User


class BadToken(Exception):
    """An authenticator recognises a token as invalid. The text is for the log and for TokenReview."""


class TokenInfo(NamedTuple):
    """The user of a token, and those of the requested audiences for which it is valid."""

    user: User
    audiences: tuple[str, ...]
    annotations: tuple[tuple[str, str], ...] = ()
    """The keys and values for the request's audit event."""
    warnings: tuple[str, ...] = ()


class TokenAuthenticator(Protocol):
    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenInfo | None:
        """The token's user; None if this authenticator does not recognise the token. Raises BadToken."""


class UserSource(Protocol):
    """A source of tokens that knows nothing of the audiences of a TokenReview."""

    async def user_of(self, token: str) -> User | None:
        """The token's user; None if the token is not from this source. Raises BadToken."""


class ForApiAudiences:
    """Makes a source's tokens valid for the API server's own audiences, and for no other service."""

    def __init__(self, source: UserSource, api_audiences: Sequence[str]) -> None:
        self._source = source
        self._api_audiences = api_audiences

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenInfo | None:
        shared = intersection(audiences, self._api_audiences)
        user = await self._source.user_of(token) if shared else None
        return None if user is None else TokenInfo(user, shared)


def intersection(audiences: Iterable[str], others: Iterable[str]) -> tuple[str, ...]:
    """The audiences that are in both lists, in the order of the first."""
    return tuple(filter(frozenset(others).__contains__, audiences))
