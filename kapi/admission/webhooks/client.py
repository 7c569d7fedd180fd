"""Sends an AdmissionReview to a webhook over HTTPS, by URL or Service, and verifies the server with its caBundle.

A Service is reached at one of its ready endpoints; the certificate must still be for `<service>.<namespace>.svc`.
"""

from functools import partial

from kapi.admission.webhooks.review import KIND, CallFailed, Response, verified
from kapi.backends import Backend, BackendTransport
from kapi.schemas.sizes import is_heavy
from kapi.webhook_call import NoResponse, post_review
from kapi.worker import Load, Worker
from kcore.meta.objects import Obj

TIMEOUT_S = 10
VERSIONS = ('v1', 'v1beta1')
"""The supported versions of AdmissionReview. A webhook gets the first one of its list that is supported."""
ANSWER_BYTES_MAX = 3 * 1024 * 1024
"""How much longer than the review a webhook's response may be. A longer one counts as a failure of the webhook."""
_HEADERS = {'User-Agent': 'kube-apiserver-admission'}


class WebhookClient:
    def __init__(self, transport: BackendTransport, worker: Worker) -> None:
        self.worker = worker
        self._transport = transport

    async def close(self) -> None:
        await self._transport.close()

    async def call(self, hook: Obj, request: Obj, load: Load, *, mutating: bool) -> Response:
        """Call a webhook for the request with this load, and return its verified response. Raises CallFailed."""
        config = hook.get('clientConfig') or {}
        timeout_s = hook.get('timeoutSeconds') or TIMEOUT_S
        version = next((v for v in hook.get('admissionReviewVersions') or () if v in VERSIONS), 'v1')
        api_version = f'admission.k8s.io/{version}'
        review = {'apiVersion': api_version, 'kind': KIND, 'request': request}
        backend = Backend.of_webhook(config, timeout_s)
        try:
            body = await post_review(
                self._transport, backend, review, timeout_s=timeout_s, bytes_max=ANSWER_BYTES_MAX, headers=_HEADERS
            )
        except NoResponse as e:
            raise CallFailed(f'failed to call webhook: {e}') from None
        load.is_heavy |= is_heavy(body)
        return await self.worker.run(load, partial(verified, mutating=mutating), body, api_version, request['uid'])
