"""A token webhook: another service says whose token it is. Source: apiserver plugin/pkg/authenticator/token/webhook."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import structlog

from kapi.authn.identity import BadToken, TokenInfo, intersection
from kapi.authn.remote import TIMEOUT_S, RemoteClient, RemoteError
from kapi.authn.user import User, authenticated
from kcore import gostruct
from kcore.features import ungated
from kcore.features.gates import Gates

log = structlog.get_logger('kapi.authn.webhook')
KIND = 'TokenReview'


@dataclass(frozen=True, slots=True)
class _UserInfo:
    username: str = ''
    uid: str = ''
    groups: tuple[str, ...] = ()
    extra: dict[str, tuple[str, ...]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Spec:
    token: str = ''
    audiences: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Status:
    authenticated: bool = False
    user: _UserInfo = field(default_factory=_UserInfo)
    audiences: tuple[str, ...] = ()
    error: str = ''


@dataclass(frozen=True, slots=True)
class _Review:
    api_version: str = ''
    kind: str = ''
    metadata: dict[str, Any] | None = None
    spec: _Spec | None = None
    status: _Status = field(default_factory=_Status)


class WebhookTokens:
    def __init__(self, remote: RemoteClient, version: str, api_audiences: Sequence[str], gates: Gates) -> None:
        self._remote = remote
        self._api_version = f'authentication.k8s.io/{version}'
        self._api_audiences = api_audiences
        self._metadata = {} if gates.is_enabled(ungated.EMPTY_TIMESTAMP_OMITTED) else {'creationTimestamp': None}

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenInfo | None:
        try:
            async with asyncio.timeout(TIMEOUT_S):  # upstream's cache of tokens limits all attempts together
                status = await self._review(token, audiences)
        except (RemoteError, gostruct.Mismatch, TimeoutError) as e:
            log.warning('token webhook failed', err=str(e) or 'context deadline exceeded')
            raise BadToken('the token webhook gave no valid response') from e
        # A webhook that names no audiences has not checked them, so the token is good only for the API.
        shared = intersection(status.audiences or self._api_audiences, audiences)
        if not shared:
            return None
        if status.authenticated:
            user = status.user
            return TokenInfo(authenticated(User(user.username, user.groups, user.uid, user.extra)), shared)
        if status.error:
            raise BadToken(status.error)
        return None

    async def _review(self, token: str, audiences: Sequence[str]) -> _Status:
        request = {
            'kind': KIND,
            'apiVersion': self._api_version,
            'metadata': self._metadata,
            'spec': {'token': token, 'audiences': list(audiences)},
            'status': {'user': {}},
        }
        review = gostruct.read(_Review, await self._remote.post(request))
        if review.api_version not in {'', self._api_version} or review.kind not in {'', KIND}:
            raise RemoteError(f'the response must be a {KIND} of {self._api_version}, as the request was')
        return review.status
