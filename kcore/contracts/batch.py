"""The protocol by which Kubeling's components send many writes of pods and Events in one HTTP request.

A component posts a msgpack array of `Item`s to PATH. The API server serves each item as a request of its own, with the
credentials of the batch. The response is a stream of `Result`s in the order in which the items finish, so a slow item
delays no other. A batch is not atomic. If it is refused with a status of 4xx, no item was carried out.
"""

from __future__ import annotations

import re
from typing import NamedTuple

PATH = '/kubeling/batch'
MEDIA_TYPE = 'application/vnd.kubeling.batch.v1+msgpack'
ITEMS_MAX = 64
"""The most items of one batch. A longer batch gets 413."""
ITEM_BYTES_MAX = 32 * 1024
"""The largest body that a client puts into a batch, so that a full batch fits into the body of one request."""

_COLLECTION = r'/api/v1/namespaces/[a-z0-9-]+/(?:pods|events)'
_OBJECT = rf'{_COLLECTION}/[a-z0-9][a-z0-9.-]*'
_PATHS = {
    'POST': re.compile(rf'{_COLLECTION}|{_OBJECT}/binding'),
    'PUT': re.compile(rf'{_OBJECT}(?:/status)?'),
    'PATCH': re.compile(rf'{_OBJECT}(?:/status)?'),
    'DELETE': re.compile(_OBJECT),
}


class Item(NamedTuple):
    """One write in a batch."""

    method: str
    path: str
    content_type: str
    cause: str
    """The value of the header `Kubeling-Cause`, or an empty text."""
    body: bytes


class Result(NamedTuple):
    """The answer to one item."""

    position: int
    """The item's position in its batch, from 0."""
    status: int
    retry_after: str
    """The value of the header `Retry-After`, or an empty text."""
    body: bytes


def may_contain(method: str, path: str) -> bool:
    """Whether a batch may contain this request. These requests are answered with one object, and never proxied."""
    paths = _PATHS.get(method)
    return paths is not None and paths.fullmatch(path) is not None
