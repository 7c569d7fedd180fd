"""Every error of the API server, and the one table that turns exceptions into Kubernetes `Status` objects.

Texts are upstream's (apimachinery/pkg/api/errors/errors.go), because clients and people match on them. Anything
that is not in the table is a bug of ours: the client gets a generic 500, the log gets the traceback.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from kapi.registry.strategy import Cause, Invalid
from kapi.schemas import sizes
from kapi.storage import base as storage
from kcore import installation
from kcore.meta import status
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.selectors import SelectorError


def quoted(text: str) -> str:
    """Text in double quotes, with its own quotes and line breaks escaped."""
    return json.dumps(text, ensure_ascii=False)


class ApiError(Exception):
    """An error with a message for the client. Its class decides the HTTP code and the reason."""

    def __init__(
        self,
        message: str = '',
        *,
        details: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        code: int | None = None,
    ) -> None:
        super().__init__(message)
        self.details = details
        self.headers = headers
        self.code = code


class BadRequest(ApiError):
    """The request cannot be understood."""


class UndecodableObject(BadRequest):
    """An object does not fit its kind. `why` is the end of the message, which some other messages repeat alone."""

    def __init__(self, kind: str, version: str, why: str, *, sent_kind: str = '') -> None:
        super().__init__(f'{sent_kind or kind} in version "{version}" cannot be handled as a {kind}: {why}')
        self.why = why


class Unauthorized(ApiError):
    """Credentials are invalid, or are needed and missing."""

    def __init__(self) -> None:
        super().__init__('Unauthorized')


class Forbidden(ApiError):
    """The user is authenticated, but the request is not allowed."""

    @classmethod
    def on(cls, resource: Resource, name: str, why: str, **extra: Any) -> Forbidden:
        subject = f'{resource.qualified} {quoted(name)}' if name else resource.qualified
        return cls(f'{subject} is forbidden: {why}', details=_details(resource, name, **extra))


class Denied(ApiError):
    """A refusal by a webhook, with its message, code, reason and details."""

    def __init__(self, message: str, *, reason: str, details: Mapping[str, Any], code: int) -> None:
        super().__init__(message, details=details, code=code)
        self.reason = reason
        self.details = details or None


class NotFound(ApiError):
    @classmethod
    def of(cls, resource: Resource, name: str) -> NotFound:
        return cls(f'{resource.qualified} "{name}" not found', details=_details(resource, name))

    @classmethod
    def route(cls) -> NotFound:
        """The 404 for an unknown path below a built-in group and version."""
        return cls('the server could not find the requested resource', details={})


class UnknownPath(ApiError):
    """404 as plain text, the way Go's server says it."""


class MethodNotAllowed(ApiError):
    def __init__(self, message: str = 'the server does not allow this method on the requested resource') -> None:
        super().__init__(message, details={})

    @classmethod
    def on(cls, resource: Resource, verb: str) -> MethodNotAllowed:
        e = cls(f'{verb} is not supported on resources of kind "{resource.qualified}"')
        e.details = _details(resource, '')
        return e


class NotAcceptable(ApiError):
    pass


class UnsupportedMediaType(ApiError):
    pass


class AlreadyExists(ApiError):
    @classmethod
    def of(cls, resource: Resource, name: str, *, deleting: bool = False, generated: bool = False) -> AlreadyExists:
        text = f'{resource.qualified} "{name}" already exists'
        details = _details(resource, name)
        if generated:
            text += ', the server was not able to generate a unique name for the object'
            details['retryAfterSeconds'] = 1
        return cls(f'object is being deleted: {text}' if deleting else text, details=details)


class Conflict(ApiError):
    @classmethod
    def of(cls, resource: Resource, name: str, why: str) -> Conflict:
        text = f'Operation cannot be fulfilled on {resource.qualified} "{name}": {why}'
        return cls(text, details=_details(resource, name))


MODIFIED_MESSAGE = 'the object has been modified; please apply your changes to the latest version and try again'


class Expired(ApiError):
    """410: the version asked for is gone. `continue_` lets a list go on at the latest version."""

    def __init__(self, message: str, *, continue_: str = '') -> None:
        super().__init__(message)
        self.continue_ = continue_


class TooLargeVersion(ApiError):
    """504: the resourceVersion asked for lies ahead."""

    def __init__(self, asked: int, current: int) -> None:
        super().__init__(
            f'Too large resource version: {asked}, current: {current}',
            details={
                'causes': [{'reason': 'ResourceVersionTooLarge', 'message': 'Too large resource version'}],
                'retryAfterSeconds': 1,
            },
            headers={'Retry-After': '1'},
        )


class TooLarge(ApiError):
    """413: the request is too large."""


CAUSES_MAX = 1_000
"""The most causes in a 422.

Each appears twice in a Status, and a body of three megabytes may break a hundred thousand rules.
"""
CAUSE_CHARS_MAX = 4_096
"""The length limit of an error's cause, which quotes the client's value."""
NAME_CHARS_MAX = 512
"""The length limit of a name or field path in an error.

A 422 shows both ends of a longer one.
"""


class Tally:
    """Counts errors until there are enough for a 422: CAUSES_MAX, or fewer if they quote large values."""

    __slots__ = ('_chars', '_count')

    def __init__(self) -> None:
        self._count = self._chars = 0

    def is_last(self, error: Invalid) -> bool:
        self._count += 1
        self._chars += len(error.field) + len(error.message)
        return self._count >= CAUSES_MAX or self._chars >= CAUSES_MAX * CAUSE_CHARS_MAX


def first_causes(errors: Iterable[Invalid]) -> list[Invalid]:
    """As many errors as a 422 shows. The others are not computed."""
    found = []
    tally = None
    for error in errors:
        found.append(error)
        tally = tally or Tally()
        if tally.is_last(error):
            break
    return found


def _shortened(text: str, limit: int) -> str:
    if len(text) <= limit:
        return text
    return f'{text[: limit // 2]}... ({len(text) - limit} more characters) ...{text[-limit // 2 :]}'


class InvalidObject(ApiError):
    """422 with one cause per broken rule, up to CAUSES_MAX."""

    def __init__(self, kind: str, group: str, name: str, broken: Sequence[Invalid]) -> None:
        name = _shortened(name, NAME_CHARS_MAX)
        broken = [
            Invalid(_shortened(i.field, NAME_CHARS_MAX), _shortened(i.message, CAUSE_CHARS_MAX), i.cause)
            for i in broken[:CAUSES_MAX]
        ]
        texts = list(dict.fromkeys(f'{i.field}: {i.message}' for i in broken))
        listed = texts[0] if len(texts) == 1 else f'[{", ".join(texts)}]'
        details: Obj = {'name': name} if name else {}
        if group:
            details['group'] = group
        if kind:
            details['kind'] = kind
        details['causes'] = [{'reason': i.cause, 'message': i.message, 'field': i.field} for i in broken]
        super().__init__(f'{kind}{"." + group if group else ""} "{name}" is invalid: {listed}', details=details)
        self.broken = broken

    @classmethod
    def plain(cls, message: str) -> InvalidObject:
        """A 422 error that names no field."""
        e = cls('', '', '', [Invalid('', message)])
        e.args = (message,)
        e.details = {}
        return e

    @classmethod
    def single(
        cls, kind: str, group: str, field: str, message: str, cause: Cause = 'FieldValueForbidden'
    ) -> InvalidObject:
        return cls(kind, group, '', [Invalid(field, message, cause)])


class TooManyRequests(ApiError):
    def __init__(self, message: str, *, retry_after_s: int = 1, causes: Iterable[Mapping[str, str]] = ()) -> None:
        details: Obj = {'retryAfterSeconds': retry_after_s} if retry_after_s else {}
        listed = list(causes)
        if listed:
            details['causes'] = listed
        headers = {'Retry-After': str(retry_after_s)} if retry_after_s else None
        super().__init__(message, details=details, headers=headers)


class InternalError(ApiError):
    """500 with a message for the client about what failed inside the server."""

    def __init__(self, why: str) -> None:
        super().__init__(f'Internal error occurred: {why}', details={'causes': [{'message': why}]})


class PlainError(InternalError):
    """500 with no reason, no details and no prefix. Upstream responds so to an error that has no Status."""

    reason = ''

    def __init__(self, message: str) -> None:
        ApiError.__init__(self, message)


class ConversionFailed(PlainError):
    """500 for a failed conversion webhook."""


class Unavailable(ApiError):
    """503: the request cannot be served at the moment."""


class DeadlineExceeded(ApiError):
    """504: the request took longer than it may."""

    def __init__(self) -> None:
        super().__init__('request did not complete within the allotted timeout', details={})


def _details(resource: Resource, name: str, **extra: Any) -> Obj:
    found: Obj = {'name': name} if name else {}
    if resource.group:
        found['group'] = resource.group
    return {**found, 'kind': resource.plural, **extra}


STATUS: Mapping[type[BaseException], tuple[int, str]] = {
    BadRequest: (400, status.BAD_REQUEST),
    SelectorError: (400, status.BAD_REQUEST),
    sizes.TooDeep: (400, status.BAD_REQUEST),
    Unauthorized: (401, status.UNAUTHORIZED),
    Forbidden: (403, status.FORBIDDEN),
    NotFound: (404, status.NOT_FOUND),
    Denied: (400, status.BAD_REQUEST),
    UnknownPath: (404, status.NOT_FOUND),
    MethodNotAllowed: (405, status.METHOD_NOT_ALLOWED),
    NotAcceptable: (406, status.NOT_ACCEPTABLE),
    AlreadyExists: (409, status.ALREADY_EXISTS),
    Conflict: (409, status.CONFLICT),
    Expired: (410, status.EXPIRED),
    TooLarge: (413, status.TOO_LARGE),
    sizes.TooManyValues: (413, status.TOO_LARGE),
    UnsupportedMediaType: (415, status.UNSUPPORTED_MEDIA_TYPE),
    InvalidObject: (422, status.INVALID),
    TooManyRequests: (429, status.TOO_MANY_REQUESTS),
    InternalError: (500, status.INTERNAL_ERROR),
    Unavailable: (503, status.SERVICE_UNAVAILABLE),
    TooLargeVersion: (504, status.TIMEOUT),
    DeadlineExceeded: (504, status.TIMEOUT),
    TimeoutError: (504, status.TIMEOUT),
    storage.KeyMissing: (404, status.NOT_FOUND),
    storage.KeyExists: (409, status.ALREADY_EXISTS),
    storage.Compacted: (410, status.EXPIRED),
    storage.FutureRevision: (504, status.TIMEOUT),
    storage.StorageUnavailable: (503, status.SERVICE_UNAVAILABLE),
    storage.StorageFull: (500, status.INTERNAL_ERROR),
    storage.ValueTooLarge: (413, status.TOO_LARGE),
    storage.StorageError: (500, status.INTERNAL_ERROR),
}


def has_own_status(exc: BaseException) -> bool:
    """Whether the exception, or one that caused it, maps to a Status of its own instead of a generic 500."""
    return _find(exc) is not None


def _find(exc: BaseException) -> tuple[BaseException, int, str] | None:
    e: BaseException | None = exc
    while e is not None:
        for cls in type(e).__mro__:
            if cls in STATUS:
                return e, *STATUS[cls]
        e = e.__cause__
    return None


def to_status(exc: BaseException) -> Obj:
    """The Status body; its `code` is the HTTP status."""
    found = _find(exc)
    if found is None:
        text = installation.explained('Internal error occurred: the server met an unexpected condition')
        return status.status(status.INTERNAL_ERROR, text)
    e, code, reason = found
    override = getattr(e, 'code', None)
    text = str(e) or reason
    body = status.status(reason, text, details=getattr(e, 'details', None), code=override or code)
    if isinstance(e, Denied | PlainError):
        body['reason'] = e.reason
        if not e.reason:
            del body['reason']
    if isinstance(e, Expired) and e.continue_:
        body['metadata'] = {'continue': e.continue_}
    return body


def headers_of(exc: BaseException) -> Mapping[str, str]:
    found = _find(exc)
    return (getattr(found[0], 'headers', None) or {}) if found else {}
