"""The HTTP call that admission webhooks and conversion webhooks share. Source: client-go rest/request.go."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import orjson

from kapi.backends import Backend, BackendTransport
from kapi.schemas import sizes
from kapi.storage.codec import encode_wrapper
from kapi.waits import waiting_for
from kcore.meta.objects import Obj
from kcore.network.calls import SUCCESS_CODES, NoReply, call

ERROR_BYTES_MAX = 2048
"""How much of an error page is quoted."""
_JSON = 'application/json'
_REFUSALS = {
    400: 'the server rejected our request for an unknown reason',
    401: 'the server has asked for the client to provide credentials',
    404: 'the server could not find the requested resource',
    405: 'the server does not allow this method on the requested resource',
    409: 'the server reported a conflict',
    422: 'the server rejected our request due to an error in our request',
    429: 'the server has received too many requests and has asked us to try again later',
    503: 'the server is currently unable to handle the request',
    504: 'the server was unable to return a response in the time allotted, but may still be processing the request',
}


class NoResponse(Exception):
    """A webhook was not reached, or sent no review. The text is client-go's, for which users search."""


@dataclass(slots=True)
class StatusCause:
    reason: str = ''
    message: str = ''
    field: str = ''


@dataclass(slots=True)
class StatusDetails:
    name: str = ''
    group: str = ''
    kind: str = ''
    uid: str = ''
    causes: tuple[StatusCause, ...] = ()
    retry_after_seconds: int = 0


@dataclass(slots=True)
class WebhookStatus:
    """The Status in a webhook's response, for `kcore.gostruct`."""

    metadata: dict[str, Any] | None = None
    status: str = ''
    message: str = ''
    reason: str = ''
    details: StatusDetails | None = None
    code: int = 0


async def post_review(
    transport: BackendTransport,
    backend: Backend,
    review: Obj,
    *,
    timeout_s: float,
    bytes_max: int,
    headers: Mapping[str, str] | None = None,
) -> bytes:
    """Send a review, and return the response's body, whatever its type. Raises NoResponse, TooManyRequests.

    The response may exceed the review by `bytes_max`, because many webhooks send the request back.
    """
    sent = {'Content-Type': _JSON, 'Accept': f'{_JSON}, */*', **(headers or {})}
    data = encode_wrapper(review)
    send = partial(transport.send, backend, 'POST', backend.path, sent, data=data, bytes_max=len(data) + bytes_max)
    try:
        with waiting_for('a webhook', backend.shown, len(data)):
            reply = await call(send, timeout_s)
    except NoReply as e:
        raise NoResponse(f'Post "{backend.shown}": {e}') from None
    if reply.status in SUCCESS_CODES and reply.body:
        _check_values(reply.body, data)
        return reply.body
    raise NoResponse(_failure(reply.status, reply.headers.get('Content-Type', ''), reply.body))


def _check_values(response: bytes, review: bytes) -> None:
    if sizes.has_more_values(response):
        limit = 2 * sizes.values_in(review) + sizes.VALUES_MAX
        if sizes.has_more_values(response, limit):
            raise NoResponse(f'the response has more than the limit of {limit} values')


def _failure(code: int, media: str, body: bytes) -> str:
    if code in SUCCESS_CODES:
        return f'0-length response with status code: {code} and content type: {media or _JSON}'
    if code in _REFUSALS:
        return _REFUSALS[code]
    is_text = not media or media.startswith('text/')
    text = body[:ERROR_BYTES_MAX].decode(errors='replace').strip() if is_text else 'unknown'
    if code in {403, 406, 415}:
        return text
    if code >= 500:
        return f'an error on the server ({orjson.dumps(text).decode()}) has prevented the request from succeeding'
    return f'the server responded with the status code {code} but did not return more information'
