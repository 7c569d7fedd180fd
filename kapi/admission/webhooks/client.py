"""Sends an AdmissionReview to a webhook over HTTPS, by URL or Service, and verifies the server with its caBundle.

A Service is reached at one of its ready endpoints; the certificate must still be for `<service>.<namespace>.svc`.
"""

from __future__ import annotations

import asyncio
import base64
import binascii

import aiohttp
import orjson

from kapi.backends import SUCCESS, Backend, EndpointUnknown, Transport
from kcore.meta.objects import Obj
from kcore.network.http import failure_text, read_all

TIMEOUT_S = 10
VERSIONS = ('v1', 'v1beta1')
"""The supported versions of AdmissionReview. A webhook gets the first one of its list that is supported."""
ANSWER_BYTES_MAX = 3 * 1024 * 1024
"""The size limit of a webhook's response. A longer one counts as a failure of the webhook."""
USER_AGENT = 'kube-apiserver-admission'


class CallFailed(Exception):
    """The webhook gave no usable answer; the text says why."""


class WebhookClient:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    async def close(self) -> None:
        await self._transport.close()

    async def call(self, hook: Obj, request: Obj) -> Obj:
        """Call a webhook, and return its `response` with the patch decoded.

        Raises CallFailed with upstream's sentence.
        """
        config = hook.get('clientConfig') or {}
        timeout_s = hook.get('timeoutSeconds') or TIMEOUT_S
        version = next((v for v in hook.get('admissionReviewVersions') or () if v in VERSIONS), 'v1')
        review = {'apiVersion': f'admission.k8s.io/{version}', 'kind': 'AdmissionReview', 'request': request}
        backend = Backend.of_webhook(config, timeout_s)
        try:
            async with asyncio.timeout(timeout_s):
                answer = await self._post(backend, review)
        except TimeoutError:
            raise CallFailed(f'failed to call webhook: Post "{backend.shown}": context deadline exceeded') from None
        except (aiohttp.ClientError, OSError, EndpointUnknown, CallFailed) as e:
            raise CallFailed(f'failed to call webhook: Post "{backend.shown}": {failure_text(e)}') from None
        try:
            return verified(answer, version, request['uid'])
        except ValueError as e:
            raise CallFailed(f'received invalid webhook response: {e}') from None

    async def _post(self, backend: Backend, review: Obj) -> bytes:
        headers = {'Content-Type': 'application/json', 'Accept': 'application/json', 'User-Agent': USER_AGENT}
        body = orjson.dumps(review)
        async with self._transport.request(backend, 'POST', backend.path, data=body, headers=headers) as reply:
            if reply.status not in SUCCESS:
                raise CallFailed(f'the server answered with status {reply.status}')
            return await read_all(reply, ANSWER_BYTES_MAX)


def verified(answer: bytes, version: str, uid: str) -> Obj:
    """Validate an AdmissionReview by the rules of its version, and return its `response`. Raises ValueError.

    v1 echoes uid and type and names the patch's type; v1beta1 need not. Source: webhook/request/admissionreview.go.
    """
    try:
        review = orjson.loads(answer)
        response: Obj = dict(review['response'])
    except (ValueError, TypeError, KeyError):
        raise ValueError('the answer is no AdmissionReview with a response') from None
    if version == 'v1':
        if response.get('uid') != uid:
            raise ValueError(f'expected response.uid="{uid}", got "{response.get("uid") or ""}"')
        given_type = f'{review.get("apiVersion", "")}, Kind={review.get("kind", "")}'
        if given_type != 'admission.k8s.io/v1, Kind=AdmissionReview':
            raise ValueError(
                f'expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got {given_type}'
            )
    given = response.get('patch')
    kind = response.get('patchType')
    if not given:
        if version == 'v1' and kind:
            raise ValueError('webhook returned response.patchType but not response.patch')
        return response
    if version == 'v1' and not kind:
        raise ValueError('webhook returned response.patch but not response.patchType')
    if version == 'v1' and kind != 'JSONPatch':
        raise ValueError(f'webhook returned invalid response.patchType of "{kind}"')
    try:
        response['patch'] = base64.b64decode(given, validate=True)
    except (binascii.Error, TypeError, ValueError):
        raise ValueError('response.patch is not base64') from None
    return response
