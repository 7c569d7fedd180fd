"""A mutating webhook that adds a sidecar to each new pod."""

import base64
import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

import orjson

from bench.control_plane.planes import Plane, wait_for
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.pki.certificates import Authority
from tests.twin.chains.provider import Received, Reply, Route, providing

CONFIGURATIONS = '/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations'
SIDECAR = 'injected-proxy'
PATCH = [{'op': 'add', 'path': '/spec/containers/-', 'value': {'name': SIDECAR, 'image': 'envoy:1'}}]


def _inject(received: Received) -> Reply:
    patch = base64.b64encode(orjson.dumps(PATCH)).decode()
    response = {'uid': received.body['request']['uid'], 'allowed': True, 'patchType': 'JSONPatch', 'patch': patch}
    return Reply({'apiVersion': 'admission.k8s.io/v1', 'kind': 'AdmissionReview', 'response': response})


@contextlib.contextmanager
def serving(route: Route) -> Iterator[Obj]:
    """Run a webhook in this process, so that its CPU time does not count for the control plane.

    Yields its `clientConfig`.
    """
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        authority = Authority(Path(folder), Env.real())
        with providing(authority) as provider:

            def respond(received: Received) -> Reply:
                provider.take()  # The provider would keep every review.
                return route(received)

            provider.routes['hook'] = respond
            yield {'url': f'{provider.url}/hook', 'caBundle': base64.b64encode(authority.certificate_pem).decode()}


@contextlib.contextmanager
def injecting(plane: Plane) -> Iterator[None]:
    """Put the webhook into force."""

    def is_active() -> bool:
        pod = {'metadata': {'name': 'probe'}, 'spec': {'containers': [{'name': 'app', 'image': 'app:1'}]}}
        return len(plane.ask('POST', '/api/v1/namespaces/default/pods?dryRun=All', pod)['spec']['containers']) == 2

    with serving(_inject) as client_config:
        webhook = {
            'name': 'inject.example.com',
            'sideEffects': 'None',
            'admissionReviewVersions': ['v1'],
            'clientConfig': client_config,
            'rules': [{'operations': ['CREATE'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['pods']}],
        }
        plane.ask('POST', CONFIGURATIONS, {'metadata': {'name': 'inject'}, 'webhooks': [webhook]})
        wait_for('the webhook', is_active)
        yield
        plane.ask('DELETE', f'{CONFIGURATIONS}/inject')
