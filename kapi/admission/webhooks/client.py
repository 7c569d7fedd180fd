"""Sends an AdmissionReview to a webhook over HTTPS, by URL or Service, and verifies the server with its caBundle.

A Service is reached at one of its ready endpoints; the certificate must still be for `<service>.<namespace>.svc`.
"""

from __future__ import annotations

import asyncio

import aiohttp
import orjson

from kapi.admission.webhooks.review import KIND, CallFailed, Response, verified
from kapi.backends import SUCCESS, Backend, EndpointUnknown, Transport
from kcore.meta.objects import Obj
from kcore.network.http import failure_text, read_all

TIMEOUT_S = 10
VERSIONS = ('v1', 'v1beta1')
"""The supported versions of AdmissionReview. A webhook gets the first one of its list that is supported."""
ANSWER_BYTES_MAX = 3 * 1024 * 1024
"""The size limit of a webhook's response. A longer one counts as a failure of the webhook."""
USER_AGENT = 'kube-apiserver-admission'


class WebhookClient:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    async def close(self) -> None:
        await self._transport.close()

    async def call(self, hook: Obj, request: Obj, *, mutating: bool) -> Response:
        """Call a webhook, and return its verified response. Raises CallFailed."""
        config = hook.get('clientConfig') or {}
        timeout_s = hook.get('timeoutSeconds') or TIMEOUT_S
        version = next((v for v in hook.get('admissionReviewVersions') or () if v in VERSIONS), 'v1')
        api_version = f'admission.k8s.io/{version}'
        review = {'apiVersion': api_version, 'kind': KIND, 'request': request}
        backend = Backend.of_webhook(config, timeout_s)
        try:
            async with asyncio.timeout(timeout_s):
                answer = await self._post(backend, review)
        except TimeoutError:
            raise CallFailed(f'failed to call webhook: Post "{backend.shown}": context deadline exceeded') from None
        except (aiohttp.ClientError, OSError, EndpointUnknown, CallFailed) as e:
            raise CallFailed(f'failed to call webhook: Post "{backend.shown}": {failure_text(e)}') from None
        return verified(answer, api_version, request['uid'], mutating=mutating)

    async def _post(self, backend: Backend, review: Obj) -> bytes:
        headers = {'Content-Type': 'application/json', 'Accept': 'application/json', 'User-Agent': USER_AGENT}
        body = orjson.dumps(review)
        async with self._transport.request(backend, 'POST', backend.path, data=body, headers=headers) as reply:
            if reply.status not in SUCCESS:
                raise CallFailed(f'the server answered with status {reply.status}')
            return await read_all(reply, ANSWER_BYTES_MAX)
