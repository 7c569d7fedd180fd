"""Webhook authorization: another service decides by SubjectAccessReview, and its responses are cached.

Source: apiserver plugin/pkg/authorizer/webhook.
"""

import hashlib
from dataclasses import dataclass
from typing import Any

import orjson
import structlog

from kapi.authn.remote import RemoteClient, RemoteError
from kapi.authn.user import User
from kapi.authz.conditions import RESOURCE_ATTRIBUTE_NAMES, ConditionError, all_hold
from kapi.authz.configuration import WebhookSettings
from kapi.authz.rules import RuleList
from kapi.authz.selectors import field_requirements, label_requirements
from kapi.authz.union import NO_OPINION, AccessRequest, Decision
from kcore import gostruct
from kcore.env import Env
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.objects import Obj

log = structlog.get_logger('kapi.authz.webhook')
KIND = 'SubjectAccessReview'
CACHED_MAX = 4_096
"""The most cached responses; the oldest is evicted first. Keys are hashes, because a review can have megabytes."""
REASON_CHARS_MAX = 4_096
"""The length to which a response's reason is cut, since it is cached."""


@dataclass(frozen=True)
class _Status:
    allowed: bool = False
    denied: bool = False
    reason: str = ''
    evaluation_error: str = ''


@dataclass(frozen=True)
class _Response:
    api_version: str = ''
    kind: str = ''
    metadata: dict[str, Any] | None = None
    spec: dict[str, Any] | None = None
    status: _Status = _Status()


class WebhookAuthorizer:
    def __init__(self, remote: RemoteClient, settings: WebhookSettings, env: Env, gates: Gates) -> None:
        self._remote = remote
        self._settings = settings
        self._env = env
        self._gates = gates
        self._metadata = {} if gates.is_enabled(ungated.EMPTY_TIMESTAMP_OMITTED) else {'creationTimestamp': None}
        self._cached: dict[bytes, tuple[float, _Status]] = {}

    async def decide(self, a: AccessRequest) -> Decision:
        spec = _spec(a)
        try:
            if not all_hold((condition.expression for condition in self._settings.match_conditions), spec, self._gates):
                return NO_OPINION
            status = await self._status(spec)
        except (ConditionError, RemoteError) as e:
            log.warning('access webhook failed', err=str(e))
            denies = self._settings.failure_policy == 'Deny' or (isinstance(e, ConditionError) and not e.may_be_ignored)
            return Decision('deny' if denies else 'no opinion', error=str(e))
        if status.denied:
            error = 'webhook subject access review returned both allow and deny response' if status.allowed else ''
            return Decision('deny', status.reason, error)
        return Decision('allow' if status.allowed else 'no opinion', status.reason)

    def list_rules(self, user: User, namespace: str) -> RuleList:
        return RuleList.unsupported('webhook')

    async def _status(self, spec: Obj) -> _Status:
        """The webhook's response, from the cache if it is there. Raises RemoteError, which is not cached."""
        key = hashlib.sha256(orjson.dumps(spec, option=orjson.OPT_SORT_KEYS)).digest()
        clock = self._env.clock
        kept = self._cached.get(key)
        if kept is not None and kept[0] > clock.monotonic():
            return kept[1]
        status = await self._ask(spec)
        if len(self._cached) >= CACHED_MAX:
            self._cached.pop(next(iter(self._cached)))
        self._cached[key] = clock.monotonic() + self._settings.ttl_s(allowed=status.allowed), status
        return status

    async def _ask(self, spec: Obj) -> _Status:
        version = self._settings.subject_access_review_version
        api_version = f'authorization.k8s.io/{version}'
        review = {
            'kind': KIND,
            'apiVersion': api_version,
            'metadata': self._metadata,
            'spec': _as_sent(spec, version),
            'status': {'allowed': False},
        }
        try:
            response = gostruct.read(_Response, await self._remote.post(review))
        except gostruct.Mismatch as e:
            raise RemoteError(f'invalid response of the authorization webhook: {e}') from None
        if response.kind not in {'', KIND} or response.api_version not in {'', api_version}:
            raise RemoteError(f'the response of the authorization webhook is no {KIND} of {api_version}')
        return _Status(response.status.allowed, response.status.denied, response.status.reason[:REASON_CHARS_MAX])


def _spec(a: AccessRequest) -> Obj:
    """The spec of a review as match conditions see it: with its empty fields."""
    user = a.user
    extra = {key: list(values) for key, values in user.extra.items()}
    spec: Obj = {'user': user.name, 'groups': list(user.groups), 'extra': extra, 'uid': user.uid}
    if not a.is_resource:
        return {'nonResourceAttributes': {'path': a.path, 'verb': a.verb}, **spec}
    attributes: Obj = {field: getattr(a, field) for field in RESOURCE_ATTRIBUTE_NAMES}
    for field, requirements in (
        ('fieldSelector', field_requirements(a.field_selector)),
        ('labelSelector', label_requirements(a.label_selector)),
    ):
        if requirements:
            attributes[field] = {'requirements': [{**r._asdict(), 'values': list(r.values)} for r in requirements]}
    return {'resourceAttributes': attributes, **spec}


def _as_sent(spec: Obj, version: str) -> Obj:
    """The spec of a review as the webhook gets it: without empty fields."""
    sent = _filled(spec)
    for field in sent.keys() & {'resourceAttributes', 'nonResourceAttributes'}:
        sent[field] = attributes = _filled(sent[field])
        if 'labelSelector' in attributes:
            attributes['labelSelector'] = {'requirements': [*map(_filled, attributes['labelSelector']['requirements'])]}
    if version == 'v1beta1' and 'groups' in sent:
        sent['group'] = sent.pop('groups')
    return sent


def _filled(obj: Obj) -> Obj:
    return {key: value for key, value in obj.items() if value}
