"""Authentication (certificate or bearer token) and authorization for the node's server.

Without webhooks, only the API server's client and members of system:masters are allowed. With them, TokenReview
authenticates a token and SubjectAccessReview authorizes `nodes/<subresource>`. Results are cached, as in the kubelet.
Source: pkg/kubelet/server/auth.go, pkg/kubelet/server/server.go InstallAuthFilter.
"""

from collections.abc import Mapping
from typing import Any

import structlog
from aiohttp import web

from kclient.api import Client
from kclient.errors import ClientError, NotFound
from kcore.contracts.registry import PULL_PREFIX
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.env import Env
from kcore.meta.gvk import NODES, Resource
from kcore.meta.objects import status_of
from knode.node.callers import User, certificate_user, has_expired
from knode.node.config import NodeConfig
from knode.node.revoked import Revocations

log = structlog.get_logger('knode.access')

API_SERVER_CLIENT = 'kube-apiserver-kubelet-client'
ADMINISTRATORS = 'system:masters'
TOKEN_REVIEWS = Resource('authentication.k8s.io', 'v1', 'tokenreviews', 'TokenReview', namespaced=False)
ACCESS_REVIEWS = Resource('authorization.k8s.io', 'v1', 'subjectaccessreviews', 'SubjectAccessReview', namespaced=False)
VERBS = {'GET': 'get', 'HEAD': 'get', 'POST': 'create', 'PUT': 'update', 'PATCH': 'patch', 'DELETE': 'delete'}
TOKEN_TTL_S, ALLOWED_TTL_S, DENIED_TTL_S = 120.0, 300.0, 30.0
"""How long the results of reviews are cached. A change of a token or a permission can take as long to apply."""
ANSWERS_MAX = 1024
"""The most cached results. The oldest is evicted."""
SUBRESOURCES: Mapping[str, tuple[str, ...]] = {
    'stats': ('stats',), 'metrics': ('metrics',), 'logs': ('log',), 'checkpoint': ('checkpoint',),
    'pods': ('pods', 'proxy'), 'runningpods': ('pods', 'proxy'), 'configz': ('configz', 'proxy'),
    'healthz': ('healthz', 'proxy'), 'flagz': ('configz', 'proxy'), 'statusz': ('statusz',),
}  # fmt: skip
"""The node subresources that authorize a path, by its first segment. Any one suffices; other paths need `proxy`."""


def subresources(path: str) -> tuple[str, ...]:
    return SUBRESOURCES.get(path.strip('/').partition('/')[0], ('proxy',))


class _Answers[T]:
    """A cache of review results that expire. The oldest entry is dropped when it is full."""

    def __init__(self, env: Env) -> None:
        self._env = env
        self._kept: dict[Any, tuple[float, T]] = {}

    def get(self, key: Any) -> tuple[bool, T | None]:
        """Return whether the key has an unexpired result, and that result."""
        until, answer = self._kept.get(key, (0.0, None))
        return until > self._env.clock.monotonic(), answer

    def keep(self, key: Any, answer: T, seconds: float) -> None:
        self._kept.pop(key, None)
        self._kept[key] = (self._env.clock.monotonic() + seconds, answer)
        if len(self._kept) > ANSWERS_MAX:
            del self._kept[next(iter(self._kept))]


class AccessControl:
    def __init__(self, config: NodeConfig, env: Env, client: Client, revocations: Revocations | None = None) -> None:
        self.revocations = revocations or Revocations()
        self._config = config
        self._client = client
        self._clock = env.clock
        self._tokens: _Answers[User] = _Answers(env)
        self._verdicts: _Answers[bool] = _Answers(env)

    async def refusal(self, request: web.Request) -> web.Response | None:
        """The error response for a request that is not allowed; None if it is allowed."""
        if self._config.client_ca is None:
            return None
        await self.revocations.known()
        is_invalid = has_expired(request.transport, self._clock.wall()) or self.revocations.refuses(request.transport)
        try:
            user = (None if is_invalid else certificate_user(request.transport)) or await self._bearer(request)
            if user is None:
                response = web.Response(status=401, text='Unauthorized\n')
                if is_invalid:  # only a new handshake can show a renewed certificate
                    response.force_close()
                return response
            wanted = subresources(request.path)
            verb = VERBS.get(request.method, 'get')
            if 'Upgrade' in request.headers:  # a WebSocket for exec begins with GET
                verb = 'create'
            is_pull = verb == 'get' and request.path.startswith(PULL_PREFIX)
            if is_pull and await self._is_node(user):
                return None
            if await self._allowed(user, verb, wanted):
                return None
        except ClientError as e:
            log.warning('caller could not be judged', path=request.path, err=str(e))
            return web.Response(status=500, text=f'Authorization error: {e}\n')
        text = f'Forbidden (user={user.name}, verb={verb}, resource=nodes, subresource(s)=[{" ".join(wanted)}])\n'
        return web.Response(status=403, text=text)

    async def _bearer(self, request: web.Request) -> User | None:
        kind, _, token = request.headers.get('Authorization', '').partition(' ')
        if self._config.authorization_mode != 'Webhook' or kind.lower() != 'bearer' or not token:
            return None
        known, user = self._tokens.get(token)
        return user if known else await self._review(token)

    async def _review(self, token: str) -> User | None:
        answer = await self._client.create(TOKEN_REVIEWS, {'metadata': {}, 'spec': {'token': token}})
        status = status_of(answer)
        found = status.get('user') or {}
        if not status.get('authenticated'):
            return None
        extra = tuple(sorted((k, tuple(v)) for k, v in (found.get('extra') or {}).items()))
        user = User(found['username'], tuple(found.get('groups') or ()), found.get('uid') or '', extra)
        self._tokens.keep(token, user, TOKEN_TTL_S)
        return user

    async def _is_node(self, user: User) -> bool:
        """Whether the caller is a node of the cluster. A removed machine still has its certificate, but no Node."""
        if NODES_GROUP not in user.groups or not user.name.startswith(NODE_USER):
            return False
        try:
            await self._client.get(NODES, user.name.removeprefix(NODE_USER))
        except NotFound:
            return False
        return True

    async def _allowed(self, user: User, verb: str, wanted: tuple[str, ...]) -> bool:
        if ADMINISTRATORS in user.groups or user.name == API_SERVER_CLIENT:
            return True
        if self._config.authorization_mode != 'Webhook':
            return False
        for part in wanted:
            if await self._may(user, verb, part):
                return True
        return False

    async def _may(self, user: User, verb: str, part: str) -> bool:
        key = (user, verb, part)
        known, allowed = self._verdicts.get(key)
        if known:
            return bool(allowed)
        about = {'verb': verb, 'resource': 'nodes', 'subresource': part, 'name': self._config.name, 'version': 'v1'}
        spec = {
            'user': user.name,
            'groups': list(user.groups),
            'uid': user.uid,
            'extra': {k: list(v) for k, v in user.extra},
            'resourceAttributes': about,
        }
        answer = await self._client.create(ACCESS_REVIEWS, {'metadata': {}, 'spec': spec})
        allowed = bool(status_of(answer).get('allowed'))
        self._verdicts.keep(key, allowed, ALLOWED_TTL_S if allowed else DENIED_TTL_S)
        return allowed
