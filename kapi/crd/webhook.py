"""The conversion strategy Webhook, which sends objects to another server in a ConversionReview.

Source: apiextensions-apiserver pkg/apiserver/conversion/webhook_converter.go.
"""

from collections.abc import Callable, Sequence

from kapi.backends import Backend, BackendTransport
from kapi.crd.review import KIND, BadConversion, converted_objects
from kapi.errors import ConversionFailed
from kapi.webhook_call import NoResponse, post_review
from kapi.worker import Load, Worker
from kcore.meta.objects import Obj

TIMEOUT_S = 30
"""Upstream's deadline of one conversion."""
RESPONSE_BYTES_MAX = 8 * 1024 * 1024
"""How much longer than the review a response may be. A review has about 500 kB, or one larger object."""
QUICK_RESPONSE_BYTES = 1024 * 1024
"""A longer response is checked in the thread for large objects. That would cost a list's usual reviews a third more."""
REVIEW_VERSIONS = ('v1', 'v1beta1')


class Webhook:
    """One definition's conversion webhook."""

    def __init__(self, crd: Obj, transport: BackendTransport, new_uid: Callable[[], str], worker: Worker) -> None:
        self._worker = worker
        webhook = crd['spec']['conversion']['webhook']
        self._backend = Backend.of_webhook(webhook['clientConfig'], TIMEOUT_S)
        self._version = next((v for v in webhook.get('conversionReviewVersions') or () if v in REVIEW_VERSIONS), 'v1')
        self._transport = transport
        self._new_uid = new_uid

    async def convert(self, objects: Sequence[Obj], api_version: str) -> list[Obj]:
        """Convert the objects through the webhook.

        Raises ConversionFailed if it is unreachable, fails, or changes what it must not.
        """
        review = {
            'kind': KIND,
            'apiVersion': f'apiextensions.k8s.io/{self._version}',
            'request': {'uid': self._new_uid(), 'desiredAPIVersion': api_version, 'objects': objects},
            # Upstream sends an empty response too, and a webhook may fill it in.
            'response': {'uid': '', 'convertedObjects': None, 'result': {'metadata': {}}},
        }
        webhook = f'conversion webhook for {objects[0]["apiVersion"]}, Kind={objects[0]["kind"]}'
        try:
            body = await post_review(
                self._transport, self._backend, review, timeout_s=TIMEOUT_S, bytes_max=RESPONSE_BYTES_MAX
            )
            load = Load()
            load.is_heavy = len(body) > QUICK_RESPONSE_BYTES
            return await self._worker.run(load, converted_objects, review, body)
        except NoResponse as e:
            raise ConversionFailed(f'{webhook} failed: {e}') from None
        except BadConversion as e:
            raise ConversionFailed(f'{webhook} {e}') from None
