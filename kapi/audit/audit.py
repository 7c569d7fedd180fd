"""Audit: the first matching rule of the policy file decides, and each stage of a request becomes one line.

Whatever a policy says, requests that carry a Secret or a token are kept at Metadata (`may_hold_secrets`). Lines are
buffered by the kernel only. Source: apiserver pkg/audit/policy, audit.k8s.io/v1.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any

import orjson
import structlog

from kapi.authn.user import User
from kapi.configfile import parse_strictly
from kapi.requestinfo import RequestInfo
from kcore import gostruct
from kcore.bad_setting import BadSetting
from kcore.env import AppendFile, Env
from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta import names
from kcore.meta.times import format_micro

LEVELS = frozenset({'None', 'Metadata', 'Request', 'RequestResponse'})
STAGES = frozenset({'RequestReceived', 'ResponseStarted', 'ResponseComplete', 'Panic'})
STANDARD_OUTPUT = Path('-')
API_VERSION = 'audit.k8s.io/v1'
PATCH_ANNOTATION = 'patch.webhook.admission.k8s.io/'
"""The prefix of the annotation that holds a webhook's patch. Only levels that keep the request's body record it."""
log = structlog.get_logger('kapi.audit')
FILE_BYTES_MAX = 100 * 1024 * 1024
"""The default size at which the audit log is rotated."""


_SECRET = frozenset({('', 'secrets'), ('authentication.k8s.io', 'tokenreviews')})


class BadPolicy(BadSetting):
    """A policy file or a log that cannot be used; the text names the rule or the flag."""


@dataclass(frozen=True, slots=True)
class AuditDecision:
    """How one request is audited; `omitted` lists the stages that are not logged."""

    level: str = 'None'
    omitted: frozenset[str] = frozenset()
    omit_managed_fields: bool = False

    @property
    def request_body(self) -> bool:
        return self.level in {'Request', 'RequestResponse'}

    @property
    def response_body(self) -> bool:
        return self.level == 'RequestResponse'


NOT_AUDITED = AuditDecision()


@dataclass(frozen=True, slots=True)
class GroupResources:
    group: str = ''
    resources: tuple[str, ...] = ()
    resource_names: tuple[str, ...] = ()

    def match(self, info: RequestInfo) -> bool:
        name = info.name or info.selected_name
        if self.group not in {'*', info.group} or (self.resource_names and name not in self.resource_names):
            return False
        exact = (f'{info.plural}/{info.subresource}', f'*/{info.subresource}') if info.subresource else (info.plural,)
        return not self.resources or not {'*', f'{info.plural}/*', *exact}.isdisjoint(self.resources)


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule of a policy. An empty list matches every request."""

    level: str = ''
    users: tuple[str, ...] = ()
    user_groups: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ()
    resources: tuple[GroupResources, ...] = ()
    namespaces: tuple[str, ...] = ()
    paths: Annotated[tuple[str, ...], 'nonResourceURLs'] = ()
    omit_stages: tuple[str, ...] = ()
    omit_managed_fields: bool | None = None

    def matches(self, info: RequestInfo, user: User) -> bool:
        if (self.users and user.name not in self.users) or (self.verbs and info.verb not in self.verbs):
            return False
        if self.user_groups and set(self.user_groups).isdisjoint(user.groups):
            return False
        if self.paths:
            prefixes = tuple(path[:-1] for path in self.paths if path.endswith('*'))
            return not info.is_resource and (info.path in self.paths or info.path.startswith(prefixes))
        if not info.is_resource:
            return not self.resources and not self.namespaces
        if self.namespaces and info.namespace not in self.namespaces:
            return False
        return not self.resources or any(listed.match(info) for listed in self.resources)


@dataclass(frozen=True, slots=True)
class Policy:
    rules: tuple[Rule, ...] = ()
    omit_stages: tuple[str, ...] = ()
    omit_managed_fields: bool = False
    api_version: str = ''
    kind: str = ''
    metadata: dict[str, Any] | None = None

    @staticmethod
    def load(path: Path, env: Env, gates: Gates = DEFAULT) -> Policy:
        """Read and validate a policy file. Raises BadPolicy."""

        def parse(document: Any) -> Policy:
            policy = gostruct.read(Policy, document, strict=True)
            for complaint in _complaints(policy, gates):
                raise ValueError(complaint)
            return policy

        try:
            return parse_strictly(env.disk.read(path), path, parse)
        except BadSetting as e:
            raise BadPolicy(str(e)) from None
        except OSError as e:
            raise BadPolicy(f'{path}: {e.strerror}') from None

    def decide(self, info: RequestInfo, user: User) -> AuditDecision:
        """Decide by the first matching rule. A rule's `omitManagedFields` overrides the policy's."""
        for rule in self.rules:
            if rule.matches(info, user):
                level = 'Metadata' if rule.level != 'None' and may_hold_secrets(info) else rule.level
                omit = self.omit_managed_fields if rule.omit_managed_fields is None else rule.omit_managed_fields
                return AuditDecision(level, frozenset(self.omit_stages + rule.omit_stages), omit)
        return NOT_AUDITED


def may_hold_secrets(info: RequestInfo) -> bool:
    """Whether the bodies of the request or its response may hold secrets, and so must never be logged."""
    return (info.group, info.plural) in _SECRET or info.subresource == 'token'


def _complaints(policy: Policy, gates: Gates) -> Iterator[str]:
    """The errors for which upstream refuses a policy, each with the field's name."""
    if policy.api_version != API_VERSION:
        yield f'apiVersion: the policy needs the line "apiVersion: {API_VERSION}"'
    if policy.kind not in {'', 'Policy'}:
        yield 'kind: Policy expected'
    if not policy.rules:
        yield 'rules: a policy without rules would keep nothing'
    yield from _unknown_stages('', policy.omit_stages)
    special_groups = {'', '*'} if gates.is_enabled(ungated.AUDIT_GROUP_WILDCARD) else {''}
    for i, rule in enumerate(policy.rules):
        at = f'rules[{i}].'
        if rule.level not in LEVELS:
            yield f'{at}level: one of {", ".join(sorted(LEVELS))} expected'
        yield from _unknown_stages(at, rule.omit_stages)
        if rule.paths and (rule.resources or rule.namespaces):
            yield f'{at}nonResourceURLs: rules cannot apply to both regular resources and non-resource URLs'
        for url in rule.paths:
            if url != '*' and (not url.startswith('/') or '*' in url[:-1]):
                yield f'{at}nonResourceURLs: "{url}": "*", or a path that begins with "/" and has "*" only at its end'
        for j, listed in enumerate(rule.resources):
            if listed.group not in special_groups and names.dns_subdomain(listed.group):
                yield f'{at}resources[{j}].group: "{listed.group}" names no group; leave resources out for all of them'
            if listed.resource_names and not listed.resources:
                yield f'{at}resources[{j}].resourceNames: using resourceNames requires at least one resource'


def _unknown_stages(at: str, stages: tuple[str, ...]) -> Iterator[str]:
    for stage in stages:
        if stage not in STAGES:
            yield f'{at}omitStages: "{stage}": one of {", ".join(sorted(STAGES))} expected'


@dataclass(frozen=True, slots=True)
class LogRotation:
    """A log larger than `size_bytes` is renamed to `<name>.1`, and older ones move on up to `<name>.<backups>`.

    With 0 backups all are kept, as in Kubernetes.
    """

    size_bytes: int = FILE_BYTES_MAX
    backups: int = 1


class AuditLog:
    """Writes events; a failed write is logged and never fails the request."""

    def __init__(self, policy: Policy, path: Path, env: Env, rotation: LogRotation) -> None:
        self.policy = policy
        self._path = path
        self._env = env
        self._rotation = rotation
        try:
            self._file: AppendFile | None = None if path == STANDARD_OUTPUT else self._open()
        except OSError as e:
            raise BadPolicy(f'--audit-log-path {path}: {e.strerror}') from None
        self._torn = False
        """Whether the log's last line is incomplete, because the disk was full."""

    def write(self, stage: str, request: Mapping[str, Any]) -> None:
        event = {
            'kind': 'Event',
            'apiVersion': 'audit.k8s.io/v1',
            'stage': stage,
            **request,
            'stageTimestamp': format_micro(self._env.clock.wall()),
        }
        line = orjson.dumps(event) + b'\n'
        try:
            if self._path == STANDARD_OUTPUT:
                print(line.decode(), end='', flush=True)
                return
            if self._file is None:
                self._file = self._open()
            self._append(self._file, line)
            if self._file.size > self._rotation.size_bytes:
                self._rotate()
        except OSError as e:
            log.error('audit event was not written', err=str(e))

    def _open(self) -> AppendFile:
        if not self._env.disk.exists(self._path.parent):
            self._env.disk.mkdir(self._path.parent)
        return self._env.disk.open_append(self._path)

    def _append(self, file: AppendFile, line: bytes) -> None:
        before = file.size
        try:
            file.append(b'\n' + line if self._torn else line)
            self._torn = False
        except OSError:
            self._torn = self._torn or file.size != before
            raise

    def _rotate(self) -> None:
        self.close()
        paths = [self._path]
        while self._env.disk.exists(paths[-1]) and not 0 < self._rotation.backups < len(paths):
            paths.append(self._path.with_name(f'{self._path.name}.{len(paths)}'))
        for new, old in pairwise(reversed(paths)):
            self._env.disk.rename(old, new)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None


def audit_log(
    policy_file: Path | None, path: Path | None, env: Env, rotation: LogRotation, gates: Gates
) -> AuditLog | None:
    """Open the audit log; None without a path. Raises BadPolicy.

    A log without a policy is refused. Upstream leaves it empty, which nobody notices until the events are needed.
    """
    if path is None:
        return None
    if policy_file is None:
        example = f'{{apiVersion: {API_VERSION}, kind: Policy, rules: [{{level: Metadata}}]}}'
        raise BadPolicy(
            f'--audit-log-path {path} needs --audit-policy-file, or KAPI_AUDIT_POLICY_FILE. '
            f'A file with this policy logs every request: {example}'
        )
    return AuditLog(Policy.load(policy_file, env, gates), path, env, rotation)
