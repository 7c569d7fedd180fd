"""Command-line errors: one line in kubectl's format, and exit code 1 for all but `UnsupportedUsage`."""

import json
from collections.abc import Sequence
from http.client import responses

from kclient.errors import ApiError, from_status


class CommandError(Exception):
    """A command failed. The message is what the user reads after `error: `."""


class UnsupportedUsage(Exception):
    """A command line is kubectl's, and `kctl` lacks a part of it. No script may take that for an answer."""

    EXIT_CODE = 69
    """EX_UNAVAILABLE of sysexits.h. kubectl answers with 0 and 1, and `diff` fails with 2."""
    ADVICE = 'Install kubectl (https://kubernetes.io/docs/tasks/tools/), which takes the same kubeconfig.'


class Unreachable(Exception):
    """No server answered."""


class ObjectFailures(Exception):
    """The errors of single objects, collected while a command went on with the other objects."""

    def __init__(self, errors: Sequence[Exception]) -> None:
        super().__init__('\n'.join(_among_others(e) if isinstance(e, ApiError) else str(e) for e in errors))


def error_of_response(code: int, body: bytes) -> ApiError:
    """The error for a failed response, with the body's Status, or with one made from the code and the text."""
    try:
        status = json.loads(body)
    except ValueError:
        status = None
    if isinstance(status, dict) and status.get('kind') == 'Status':
        return from_status({'code': code, **status})
    text = body.decode('utf-8', 'replace').strip()[:500] or responses.get(code, str(code))
    reason = {404: 'NotFound', 403: 'Forbidden', 503: 'ServiceUnavailable'}.get(code, '')
    return from_status({'code': code, 'reason': reason, 'message': text})


def kubectl_text(error: ApiError) -> str:
    """The error as kubectl prints it when it is the only failure."""
    if error.code == 401:
        return 'error: You must be logged in to the server (Unauthorized)'
    if error.reason != 'Invalid':
        return _among_others(error)
    details = error.status.get('details') or {}
    has_object = details.get('kind') or details.get('name')
    subject = f'{details.get("kind", "")} "{details.get("name", "")}"' if has_object else 'request'
    lines = [
        f'{c.get("field")}: {c.get("message")}' if c.get('field') else str(c.get('message'))
        for c in details.get('causes') or ()
    ] or [str(error)]
    causes = lines[0] if len(lines) == 1 else ''.join(f'\n* {line}' for line in lines)
    return f'The {subject} is invalid: {causes}'


def _among_others(error: ApiError) -> str:
    """The error as one of several. Its first note says what the command did, such as `error when creating "a.yaml"`."""
    prefix = f'Error from server ({error.reason})' if error.reason else 'Error from server'
    doing = [note for note in getattr(error, '__notes__', ()) if note][:1]
    return ': '.join((prefix, *doing, str(error)))
