"""Command-line errors: one line in kubectl's format, and exit code 1 for all but `UnsupportedUsage`."""

import json
from collections.abc import Sequence
from http.client import responses

from kcore.meta.objects import Obj


class CommandError(Exception):
    """A command failed. The message is what the user reads after `error: `."""


class UnsupportedUsage(Exception):
    """A command line is kubectl's, and `kctl` lacks a part of it. No script may take that for an answer."""

    EXIT_CODE = 69
    """EX_UNAVAILABLE of sysexits.h. kubectl answers with 0 and 1, and `diff` fails with 2."""
    ADVICE = 'Install kubectl (https://kubernetes.io/docs/tasks/tools/), which takes the same kubeconfig.'


class Refused(Exception):
    """The server answered with a failure Status."""

    def __init__(self, status: Obj, doing: str = '') -> None:
        super().__init__(str(status.get('message', '')))
        self.status = status
        self.doing = doing
        """What the command was doing with a manifest, such as `error when creating "file.yaml"`."""

    @property
    def code(self) -> int:
        return int(self.status.get('code') or 0)

    @property
    def reason(self) -> str:
        return str(self.status.get('reason') or '')

    def text(self) -> str:
        """The error as kubectl prints it when it is the only failure."""
        if self.code == 401:
            return 'error: You must be logged in to the server (Unauthorized)'
        details = self.status.get('details') or {}
        if self.reason == 'Invalid' and (details.get('kind') or details.get('name')):
            return f'The {details.get("kind", "")} "{details.get("name", "")}" is invalid{self._causes(details)}'
        if self.reason == 'Invalid':
            return 'The request is invalid' + (self._causes(details) if details.get('causes') else f': {self}')
        return self.among_others()

    def among_others(self) -> str:
        prefix = f'Error from server ({self.reason})' if self.reason else 'Error from server'
        doing = f'{self.doing}: ' if self.doing else ''
        return f'{prefix}: {doing}{self}'

    def _causes(self, details: Obj) -> str:
        lines = [
            f'{c.get("field")}: {c.get("message")}' if c.get('field') else str(c.get('message'))
            for c in details.get('causes') or ()
        ]
        if not lines:
            return f': {self}'
        return f': {lines[0]}' if len(lines) == 1 else ': \n' + '\n'.join(f'* {line}' for line in lines)


class Unreachable(Exception):
    """No server answered."""


class ObjectFailures(Exception):
    """The errors of single objects, collected while a command went on with the other objects."""

    def __init__(self, errors: Sequence[Exception]) -> None:
        super().__init__('\n'.join(e.among_others() if isinstance(e, Refused) else str(e) for e in errors))


def error_of_response(code: int, body: bytes) -> Refused:
    """The error for a failed response, with the body's Status, or with one made from the code and the text."""
    try:
        status = json.loads(body)
    except ValueError:
        status = None
    if isinstance(status, dict) and status.get('kind') == 'Status':
        return Refused({'code': code, **status})
    text = body.decode('utf-8', 'replace').strip()[:500] or responses.get(code, str(code))
    reason = {404: 'NotFound', 403: 'Forbidden', 503: 'ServiceUnavailable'}.get(code, '')
    return Refused({'code': code, 'reason': reason, 'message': text})
