"""Authenticates a request: by its certificate, then by its tokens, and otherwise as anonymous.

The first valid credentials win. A request that has only invalid ones gets 401, and is never anonymous.
Source: pkg/kubeapiserver/authenticator/config.go.
"""

from collections.abc import Sequence
from typing import Protocol

import structlog

from kapi.authn.bearer import header_token, websocket_token
from kapi.authn.configuration import Anonymous
from kapi.authn.identity import BadToken, TokenAuthenticator, TokenInfo
from kapi.authn.user import ANONYMOUS, User
from kapi.authn.x509 import Certificates
from kapi.errors import Unauthorized
from kapi.requestinfo import RequestInfo
from kcore.network.served_request import HttpRequest

log = structlog.get_logger('kapi.authn')
INVALID_TOKEN = 'invalid bearer token'  # noqa: S105 — a message


class UnknownToken(BadToken):
    """No authenticator knows the token."""


class AuthnRequest(Protocol):
    """A request, with the warnings for its response and the annotations for its audit event."""

    raw: HttpRequest
    info: RequestInfo
    warnings: list[str]
    annotations: dict[str, str]


class Authenticators:
    """The union authenticator: it tries the client certificate, then the bearer tokens, then anonymous access."""

    def __init__(
        self, certificates: Certificates, tokens: TokenAuthenticator, audiences: Sequence[str], anonymous: Anonymous
    ) -> None:
        self._certificates = certificates
        self._tokens = tokens
        self._audiences = audiences
        self._anonymous = anonymous

    async def authenticate(self, request: AuthnRequest) -> User:
        """The request's user. A token's warnings and audit annotations are added to `request`. Raises Unauthorized."""
        has_failed = False
        try:
            user = self._certificates.user_of(request.raw)
            if user is not None:
                return user
        except Unauthorized:
            has_failed = True
        for find_token in (_token_from_header, _token_from_subprotocol):
            try:
                token = find_token(request)
                if token:
                    found = await self._authenticate_token(token, self._audiences)
                    request.warnings += found.warnings
                    request.annotations.update(found.annotations)
                    return found.user
            except UnknownToken:
                has_failed = True
            except BadToken as e:
                has_failed = True
                log.info('token was refused', why=str(e), path=request.info.path)
        if has_failed or not self._anonymous.allows(request.info.path):
            raise Unauthorized
        return ANONYMOUS

    async def review_token(self, token: str, audiences: Sequence[str]) -> TokenInfo | None:
        """Authenticate the token of a TokenReview. Returns None if it is absent and anonymous access is off.

        Upstream puts the token into the header of a request without a path. So one that begins with a space is absent.
        Raises BadToken.
        """
        audiences = audiences or self._audiences
        token = header_token(f'Bearer {token}', [])
        if token:
            return await self._authenticate_token(token, audiences)
        return TokenInfo(ANONYMOUS, tuple(audiences)) if self._anonymous.allows('') else None

    async def _authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenInfo:
        """Ask the token authenticators. Raises BadToken with upstream's message, also if none knows the token."""
        try:
            found = await self._tokens.authenticate_token(token, audiences)
        except BadToken as e:
            raise BadToken(f'[{INVALID_TOKEN}, {e}]') from None
        if found is None:
            raise UnknownToken(INVALID_TOKEN)
        return found


def _token_from_header(request: AuthnRequest) -> str:
    """The bearer token in the Authorization header; empty if there is none."""
    return header_token(request.raw.headers.get('Authorization', ''), request.warnings)


def _token_from_subprotocol(request: AuthnRequest) -> str:
    """The bearer token in a WebSocket subprotocol, where browsers put it; empty if there is none."""
    return websocket_token(request.raw)
