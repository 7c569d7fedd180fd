"""A case of admission as plain data."""

import json
from dataclasses import dataclass, field

from kcore.meta.objects import Obj
from tests.lab.rawclient import Request

USERS = {'ada': 'Metadata', 'bob': 'Request', 'eve': 'RequestResponse'}
"""The users who send the compared requests, each with the level at which they are audited."""


@dataclass(frozen=True, slots=True)
class Hook:
    """An admission webhook."""

    is_mutating: bool
    configuration: str
    """The name of its configuration object."""
    settings: Obj
    """Its entry in that object, without `clientConfig`."""
    behaviour: Obj
    """How it responds; see `webhooks.respond`."""


@dataclass(slots=True)
class AdmissionCase:
    """One request, with all that decides about it."""

    seed: int
    user: str
    request: Request = field(init=False)
    setup: list[Request] = field(default_factory=list)
    """The administrator's requests that come first, before any webhook or policy applies."""
    policies: list[Obj] = field(default_factory=list)
    """Admission policies and their bindings. They match no request of another case."""
    hooks: list[Hook] = field(default_factory=list)
    converter: str = 'correct'
    """How the conversion webhook responds during the request."""
    aggregated: str = ''
    """How the aggregated server responds, if the request is for it."""
    stored: str = ''
    """The path of the list that shows what the request has stored."""
    quota: str = ''
    """The path of the ResourceQuota, if there is one."""

    @property
    def namespace(self) -> str:
        return f'seed-{self.seed}'

    @property
    def text(self) -> str:
        lines = [_line(self.request), f'user: {self.user}, converter: {self.converter}, aggregated: {self.aggregated}']
        lines += [f'setup: {_line(request)}' for request in self.setup]
        lines += [f'{policy["kind"]}: {json.dumps(policy["spec"])}' for policy in self.policies]
        lines += [f'webhook: {json.dumps([hook.configuration, hook.behaviour, hook.settings])}' for hook in self.hooks]
        return '\n  '.join(lines)


def _line(request: Request) -> str:
    parts = (json.dumps(part) for part in (request.headers, request.body) if part)
    return ' '.join((request.method, request.target, *parts))
