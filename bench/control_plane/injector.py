"""A mutating webhook that adds a sidecar to each new pod."""

from __future__ import annotations

import base64
import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

import orjson

from bench.control_plane.planes import Plane, wait_for
from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from scripts.comparison.chains.provider import Received, Reply, providing

CONFIGURATIONS = '/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations'
SIDECAR = 'injected-proxy'
PATCH = [{'op': 'add', 'path': '/spec/containers/-', 'value': {'name': SIDECAR, 'image': 'envoy:1'}}]


def _inject(received: Received) -> Reply:
    patch = base64.b64encode(orjson.dumps(PATCH)).decode()
    response = {'uid': received.body['request']['uid'], 'allowed': True, 'patchType': 'JSONPatch', 'patch': patch}
    return Reply({'apiVersion': 'admission.k8s.io/v1', 'kind': 'AdmissionReview', 'response': response})


@contextlib.contextmanager
def injecting(plane: Plane) -> Iterator[None]:
    """Run the webhook in this process, so that its CPU time does not count for the control plane."""

    def is_active() -> bool:
        pod = {'metadata': {'name': 'probe'}, 'spec': {'containers': [{'name': 'app', 'image': 'app:1'}]}}
        return len(plane.ask('POST', '/api/v1/namespaces/default/pods?dryRun=All', pod)['spec']['containers']) == 2

    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        authority = Authority(Path(folder), Env.real())
        with providing(authority) as provider:
            provider.routes['inject'] = _inject
            bundle = base64.b64encode(authority.certificate_pem).decode()
            webhook = {
                'name': 'inject.example.com',
                'sideEffects': 'None',
                'admissionReviewVersions': ['v1'],
                'clientConfig': {'url': f'{provider.url}/inject', 'caBundle': bundle},
                'rules': [{'operations': ['CREATE'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['pods']}],
            }
            plane.ask('POST', CONFIGURATIONS, {'metadata': {'name': 'inject'}, 'webhooks': [webhook]})
            wait_for('the webhook', is_active)
            yield
            plane.ask('DELETE', f'{CONFIGURATIONS}/inject')
