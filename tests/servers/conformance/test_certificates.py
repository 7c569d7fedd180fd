"""The API operations of trust bundles and of requests for pod certificates."""

from types import SimpleNamespace

import pytest

from kcore.contracts.certificates import POD_CERTIFICATE_REQUESTS, TRUST_BUNDLES
from tests.support.conformance.crud import crud
from tests.support.conformance.verbs import life, through_status
from tests.support.signer import Signer, anchor, bundle, request

conformance = pytest.mark.conformance


@conformance('CRUD Tests certificates.k8s.io/v1 ClusterTrustBundles')
async def test_a_trust_bundle_goes_through_every_verb(api):
    await crud(api, TRUST_BUNDLES, bundle('test', anchor('a')), {'spec': {'trustBundle': anchor('b')}})


@conformance('PodCertificateRequest API should support PodCertificateRequest API operations')
async def test_a_request_for_a_pod_certificate_goes_through_every_verb(api, env):
    listed = (await api.get(f'/apis/{POD_CERTIFICATE_REQUESTS.api_version}')).json['resources']
    assert {POD_CERTIFICATE_REQUESTS.plural, f'{POD_CERTIFICATE_REQUESTS.plural}/status'} <= {
        entry['name'] for entry in listed
    }
    await life(api, POD_CERTIFICATE_REQUESTS.api_version, POD_CERTIFICATE_REQUESTS.plural, request())
    path = f'{POD_CERTIFICATE_REQUESTS.path("default")}/r'
    asked = request(maxExpirationSeconds=3600)
    assert (await api.post(POD_CERTIFICATE_REQUESTS.path('default'), asked)).status == 201
    identity = {'apiVersion': POD_CERTIFICATE_REQUESTS.api_version, 'kind': POD_CERTIFICATE_REQUESTS.kind}
    for kind in ('strategic-merge-patch', 'apply-patch', 'json-patch'):
        body = identity | {'metadata': {'name': 'r', 'annotations': {kind: 'true'}}}
        if kind == 'json-patch':
            body = [{'op': 'add', 'path': f'/metadata/annotations/{kind}', 'value': 'true'}]
        assert kind in (await api.patch(f'{path}?fieldManager=clerk', body, kind)).json['metadata']['annotations']
    status = Signer(SimpleNamespace(env=env)).issue(asked)
    await through_status(api, path, status, annotates=False)
    stored = (await api.get(path)).json['status']
    assert (stored['certificateChain'], stored['conditions'][0]['type']) == (status['certificateChain'], 'Issued')
