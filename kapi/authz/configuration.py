"""An AuthorizationConfiguration: the authorizers in order, and the settings of each webhook. Pure.

Source: apiserver pkg/apis/apiserver/validation, and pkg/kubeapiserver/authorizer/config.go.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated, Any, get_args

from kapi.authz import conditions
from kapi.config import ApiConfig, AuthorizationMode, ReviewVersion
from kcore import gostruct
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import names

API_VERSIONS = tuple(f'apiserver.config.k8s.io/{version}' for version in ('v1', 'v1beta1', 'v1alpha1'))
TIMEOUT_MAX = timedelta(seconds=30)
CONDITIONS_MAX = 64
"""The most match conditions of one webhook, as upstream."""
_ZERO = timedelta()


@dataclass(frozen=True)
class ConnectionInfo:
    type: str = ''
    kube_config_file: str = ''


@dataclass(frozen=True)
class MatchCondition:
    expression: str = ''


@dataclass(frozen=True)
class WebhookSettings:
    timeout: timedelta = _ZERO
    authorized_ttl: Annotated[timedelta, 'authorizedTTL'] = _ZERO
    unauthorized_ttl: Annotated[timedelta, 'unauthorizedTTL'] = _ZERO
    cache_authorized_requests: bool | None = None
    cache_unauthorized_requests: bool | None = None
    subject_access_review_version: str = ''
    match_condition_subject_access_review_version: str = ''
    failure_policy: str = ''
    connection_info: ConnectionInfo = ConnectionInfo()
    match_conditions: tuple[MatchCondition, ...] = ()

    def ttl_s(self, *, allowed: bool) -> float:
        """How long a response is cached. A TTL of zero means the default, so caching has its own switches."""
        if allowed:
            return 0 if self.cache_authorized_requests is False else self.authorized_ttl.total_seconds() or 300
        return 0 if self.cache_unauthorized_requests is False else self.unauthorized_ttl.total_seconds() or 30


@dataclass(frozen=True)
class AuthorizerEntry:
    type: str = ''
    name: str = ''
    webhook: WebhookSettings | None = None


Entries = tuple[AuthorizerEntry, ...]


@dataclass(frozen=True)
class _File:
    api_version: str = ''
    kind: str = ''
    authorizers: Entries = ()


def from_flags(config: ApiConfig) -> Entries:
    """The configuration that `--authorization-mode` and the `--authorization-webhook-*` flags stand for."""
    webhook = WebhookSettings(
        timeout=TIMEOUT_MAX,
        authorized_ttl=timedelta(seconds=config.authorization_webhook_cache_authorized_ttl_s),
        unauthorized_ttl=timedelta(seconds=config.authorization_webhook_cache_unauthorized_ttl_s),
        cache_authorized_requests=config.authorization_webhook_cache_authorized_ttl_s > 0,
        cache_unauthorized_requests=config.authorization_webhook_cache_unauthorized_ttl_s > 0,
        subject_access_review_version=config.authorization_webhook_version,
        failure_policy='NoOpinion',
    )
    return tuple(
        AuthorizerEntry(mode, mode.lower(), webhook if mode == 'Webhook' else None)
        for mode in config.authorization_modes
    )


def parse(document: Any, gates: Gates) -> Entries:
    """The authorizers of a file. Raises ValueError, which names each invalid field."""
    file = gostruct.read(_File, document, strict=True)
    problems = list(_file_problems(file, gates))
    if problems:
        raise ValueError('; '.join(problems))
    return file.authorizers


def _file_problems(file: _File, gates: Gates) -> Iterator[str]:
    yield from _one_of('apiVersion', file.api_version, API_VERSIONS)
    yield from _one_of('kind', file.kind, ['AuthorizationConfiguration'])
    if not file.authorizers:
        yield 'authorizers: at least one authorization mode must be defined'
    taken: set[str] = set()
    for index, entry in enumerate(file.authorizers):
        yield from (f'authorizers[{index}].{problem}' for problem in _entry_problems(entry, taken, gates))
        taken.add(entry.name)


def _entry_problems(entry: AuthorizerEntry, taken: set[str], gates: Gates) -> Iterator[str]:
    yield from _one_of('type', entry.type, get_args(AuthorizationMode))
    yield from (f'name: {complaint}' for complaint in names.dns_subdomain(entry.name))
    if entry.name in taken:
        yield f'name: duplicate value "{entry.name}"'
    if entry.type != 'Webhook':
        yield from _one_of('name', entry.name, [entry.type.lower()])
        if entry.webhook is not None:
            yield 'webhook: may only be specified when type=Webhook'
    elif entry.webhook is None:
        yield 'webhook: required when type=Webhook'
    else:
        yield from (f'webhook.{problem}' for problem in _webhook_problems(entry.webhook, gates))


def _webhook_problems(webhook: WebhookSettings, gates: Gates) -> Iterator[str]:
    if not _ZERO < webhook.timeout <= TIMEOUT_MAX:
        yield 'timeout: must be > 0s and <= 30s'
    for word, ttl, switch in (
        ('authorized', webhook.authorized_ttl, webhook.cache_authorized_requests),
        ('unauthorized', webhook.unauthorized_ttl, webhook.cache_unauthorized_requests),
    ):
        if ttl < _ZERO:
            yield f'{word}TTL: must be > 0s'
        if switch is not None and not gates.is_enabled(ungated.AUTHORIZER_CACHE_OPTIONAL):
            yield f'cache{word.title()}Requests: unknown field in Kubernetes {gates.release}'
    yield from _one_of('subjectAccessReviewVersion', webhook.subject_access_review_version, get_args(ReviewVersion))
    yield from _one_of('failurePolicy', webhook.failure_policy, ['NoOpinion', 'Deny'])
    # kube-apiserver validates the type InClusterConfig too, but cannot start with it.
    yield from _one_of('connectionInfo.type', webhook.connection_info.type, ['KubeConfigFile'])
    if not webhook.connection_info.kube_config_file.startswith('/'):
        yield 'connectionInfo.kubeConfigFile: must be an absolute path'
    version = webhook.match_condition_subject_access_review_version
    if version or webhook.match_conditions:
        yield from _one_of('matchConditionSubjectAccessReviewVersion', version, ['v1'])
    if len(webhook.match_conditions) > CONDITIONS_MAX:
        yield f'matchConditions: must have at most {CONDITIONS_MAX} items'
        return
    for index, condition in enumerate(webhook.match_conditions):
        is_repeated = condition in webhook.match_conditions[:index]
        problem = 'duplicate value' if is_repeated else conditions.problem_of(condition.expression, gates)
        if problem:
            yield f'matchConditions[{index}].expression: {problem}'


def _one_of(field: str, value: str, choices: Collection[str]) -> Iterator[str]:
    if value not in choices:
        yield f'{field}: must be {" or ".join(choices)}, not "{value}"'
