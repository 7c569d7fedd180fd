"""Reads and verifies the AdmissionReview with which a webhook responds. Pure.

Source: apiserver pkg/admission/plugin/webhook/{request/admissionreview,errors/statuserror}.go.
"""

from dataclasses import asdict, dataclass, field
from itertools import islice
from typing import Any

import orjson

from kapi.errors import CAUSES_MAX, Denied
from kapi.registry.options import cannot_unmarshal
from kapi.schemas import gojson
from kapi.webhook_call import StatusDetails, WebhookStatus
from kcore import gostruct
from kcore.meta.objects import Obj

KIND = 'AdmissionReview'
V1 = 'admission.k8s.io/v1'


class CallFailed(Exception):
    """The webhook gave no usable response; the text says why."""


@dataclass(slots=True)
class Response:
    """The `response` of an AdmissionReview."""

    uid: str = ''
    allowed: bool = False
    status: WebhookStatus | None = None
    patch: bytes = b''
    patch_type: str | None = None
    audit_annotations: dict[str, str] = field(default_factory=dict)
    warnings: tuple[str, ...] = ()


@dataclass(slots=True)
class _Review:
    api_version: str = ''
    kind: str = ''
    request: dict[str, Any] | None = None
    response: Response | None = None


def verified(body: bytes, api_version: str, uid: str, *, mutating: bool) -> Response:
    """The response to the review with this apiVersion and uid. Raises CallFailed.

    It keeps CAUSES_MAX each of its warnings, audit annotations and causes.
    """
    try:
        review = gostruct.read_json(_Review, body)
    except gostruct.Mismatch as e:
        raise CallFailed(f'failed to call webhook: cannot decode the {KIND}: {e}') from None
    if review.api_version not in {'', api_version} or review.kind not in {'', KIND}:
        raise CallFailed(f'failed to call webhook: {_wrong_type(review, api_version)}')
    response = review.response
    if response is None:
        raise CallFailed('received invalid webhook response: webhook response was absent')
    response.warnings = response.warnings[:CAUSES_MAX]
    response.audit_annotations = dict(islice(response.audit_annotations.items(), CAUSES_MAX))
    if response.status and response.status.details:
        response.status.details.causes = response.status.details.causes[:CAUSES_MAX]
    if api_version != V1:  # v1beta1 need not echo the uid or the type, and has no other rules
        response.patch_type = 'JSONPatch'
        return response
    if response.uid != uid:
        why = f'expected response.uid="{uid}", got "{response.uid}"'
    elif not review.api_version or not review.kind:
        why = f'expected webhook response of {V1}, Kind={KIND}, got {review.api_version or "/"}, Kind={review.kind}'
    else:
        why = _patch_error(response, mutating=mutating)
    if why:
        raise CallFailed(f'received invalid webhook response: {why}')
    return response


def _wrong_type(review: _Review, api_version: str) -> str:
    kind = review.kind or KIND
    given = review.api_version or api_version
    if kind != KIND or given not in {V1, f'{V1}beta1'}:
        return f'no kind "{kind}" is registered for version "{given}" in scheme "pkg/util/webhook/client.go:71"'
    source, target = (name.rpartition('/')[2] for name in (given, api_version))
    return f'converting ({source}.{KIND}) to ({target}.{KIND}): unknown conversion'


def _patch_error(response: Response, *, mutating: bool) -> str:
    """What is wrong with the patch of a v1 response, or ''."""
    if not response.patch and response.patch_type is None:
        return ''
    if not mutating:
        return f'validating webhook may not return response.{"patch" if response.patch else "patchType"}'
    if response.patch_type is None:
        return 'webhook returned response.patch but not response.patchType'
    if not response.patch:
        return 'webhook returned response.patchType but not response.patch'
    return '' if response.patch_type else 'webhook returned invalid response.patchType of ""'


def operations_of(response: Response) -> list[Obj]:
    """The operations of the response's JSON patch. Raises ValueError."""
    try:
        operations = orjson.loads(response.patch or b'null')
    except orjson.JSONDecodeError as e:
        raise ValueError(gojson.syntax_error(response.patch) or str(e)) from None
    if not isinstance(operations, list | None):
        raise gostruct.Mismatch(cannot_unmarshal(operations, 'value of type jsonpatch.Patch'))
    for operation in operations or ():
        if not isinstance(operation, dict | None):
            raise gostruct.Mismatch(cannot_unmarshal(operation, 'value of type jsonpatch.Operation'))
    return [operation or {} for operation in operations or ()]


def denial(webhook: str, response: Response) -> Denied:
    """The error for a webhook's denial, with its code, reason and details."""
    status = response.status or WebhookStatus()
    why = status.message or status.reason
    text = f'admission webhook "{webhook}" denied the request' + (f': {why}' if why else ' without explanation')
    details = asdict(status.details or StatusDetails(), dict_factory=_json_fields)
    error = Denied(text, reason=status.reason, details=details, code=status.code if 400 <= status.code < 1000 else 400)
    if details.get('retryAfterSeconds', 0) > 0:
        error.headers = {'Retry-After': str(details['retryAfterSeconds'])}
    return error


def _json_fields(fields: list[tuple[str, Any]]) -> Obj:
    return {'retryAfterSeconds' if key == 'retry_after_seconds' else key: value for key, value in fields if value}
