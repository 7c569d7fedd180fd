"""Reads and verifies the ConversionReview with which a webhook responds. Pure.

Source: apiextensions-apiserver pkg/apiserver/conversion/webhook_converter.go.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from kapi.registry.broken import invalid, too_long
from kapi.registry.strategy import Invalid
from kapi.schemas import sizes
from kapi.webhook_call import WebhookStatus
from kcore import gostruct
from kcore.meta import names
from kcore.meta.objects import Obj

KIND = 'ConversionReview'
_V1 = 'apiextensions.k8s.io/v1'


class BadConversion(Exception):
    """A webhook's response cannot be used. The text continues the words `conversion webhook for KIND`."""


@dataclass(slots=True)
class _Response:
    uid: str = ''
    converted_objects: tuple[Any, ...] = ()
    result: WebhookStatus = field(default_factory=WebhookStatus)


@dataclass(slots=True)
class _Review:
    api_version: str = ''
    kind: str = ''
    request: dict[str, Any] | None = None
    response: _Response | None = None


@dataclass(slots=True)
class _Metadata:
    name: str = ''
    namespace: str = ''
    uid: str = ''
    labels: dict[str, str | None] | None = None
    annotations: dict[str, str | None] | None = None


@dataclass(slots=True)
class _Head:
    api_version: str = ''
    kind: str = ''
    metadata: _Metadata = field(default_factory=_Metadata)


def converted_objects(sent: Obj, body: bytes) -> list[Obj]:
    """The objects in the response to the review `sent`. Raises BadConversion."""
    request = sent['request']
    try:
        objects = _response(sent, gostruct.read_json(_Review, body)).converted_objects
        if len(objects) != len(request['objects']):
            raise BadConversion(f'returned {len(objects)} objects, expected {len(request["objects"])}')
        pairs = enumerate(zip(request['objects'], objects, strict=True))
        return [_checked(before, after, request['desiredAPIVersion'], index) for index, (before, after) in pairs]
    except gostruct.Mismatch as e:
        raise BadConversion(f'failed: cannot decode the {KIND}: {e}') from None


def _response(sent: Obj, review: _Review) -> _Response:
    """The review's response, if it reports a success. In v1beta1 it need not repeat the type or the uid."""
    api_version = sent['apiVersion']
    uid = sent['request']['uid']
    may_lack = () if api_version == _V1 else ('',)
    response = review.response
    if review.api_version not in (api_version, *may_lack) or review.kind not in (KIND, *may_lack):
        got = f'{review.api_version or "/"}, Kind={review.kind}'
        why = f'expected webhook response of {api_version}, Kind={KIND}, got {got}'
    elif response is None:
        why = 'no response provided'
    elif api_version == _V1 and response.uid != uid:
        why = f'expected response.uid="{uid}", got "{response.uid}"'
    elif response.result.status != 'Success':
        why = response.result.message or f"response.result.status was '{response.result.status}', not 'Success'"
    else:
        return response
    raise BadConversion(f'failed: {why}')


def _checked(before: Obj, after: Any, api_version: str, index: int) -> Obj:
    """A converted object with its original metadata. Only its labels and annotations may change."""
    head = gostruct.read(_Head, after)
    for what, expected, got in (('groupVersion', api_version, head.api_version), ('kind', before['kind'], head.kind)):
        if got != expected:
            why = f'invalid {what} (expected {expected}, received {got})'
            raise BadConversion(f'returned invalid object at index {index}: {why}')
    if sizes.is_too_deep(after) and not sizes.is_too_deep(before):
        raise BadConversion(f'returned invalid object at index {index}: {sizes.TooDeep()}')
    metadata = dict(before.get('metadata') or {})  # an apply also sends parts of an object
    given = head.metadata
    for what, got in (('name', given.name), ('namespace', given.namespace), ('UID', given.uid)):
        expected = metadata.get(what.lower(), '')
        if got != expected:
            raise BadConversion(f'returned invalid object: must have the same {what}: {expected} != {got}')
    if 'metadata' not in after:
        raise BadConversion('returned invalid metadata: missing metadata in converted object')
    for name, values in (('labels', given.labels), ('annotations', given.annotations)):
        if values is None:
            metadata.pop(name, None)
        elif values != metadata.get(name):
            _check_map(name, values)
            metadata[name] = values
    return {**after, 'metadata': metadata}


def _check_map(name: str, values: Obj) -> None:
    """Raise BadConversion unless these labels or annotations are valid."""
    if None in values.values():
        raise BadConversion(f'returned invalid metadata: a value of metadata.{name} is null')
    if first := next(_errors_of_map(name, values), None):
        raise BadConversion(f'returned invalid metadata: {first.field}: {first.message}')


def _errors_of_map(name: str, values: Obj) -> Iterator[Invalid]:
    if name == 'labels':
        yield from (invalid('metadata.labels', offender, why) for offender, why in names.labels(values))
        return
    path = 'metadata.annotation'  # Upstream's text has the singular.
    yield from (invalid(path, key, why) for key in values for why in names.label_key(key.lower()))
    if sum(len(f'{key}{value}'.encode()) for key, value in values.items()) > names.ANNOTATIONS_MAX_BYTES:
        yield too_long(path, names.ANNOTATIONS_MAX_BYTES)
