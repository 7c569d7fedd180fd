"""A node may create some objects about itself, and none that differs in the field which names the node."""

import base64

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from tests.support.certificates import new_key, subject_of
from tests.support.kapi.kinds.valid import STORED, VALID
from tests.support.kapi.updates import with_field


def signing_request(*common_names):
    subject = x509.Name([attribute for name in common_names for attribute in subject_of(name)])
    request = x509.CertificateSigningRequestBuilder(subject).sign(new_key(), SHA256())
    return base64.b64encode(request.public_bytes(Encoding.PEM)).decode()


OAK = 'system:node:oak'
OTHER_REQUESTS = [signing_request('system:node:elm'), signing_request('oak'), signing_request(OAK, 'system:node:elm')]
SOURCE = {'configMap': {'name': 'a', 'namespace': 'n', 'kubeletConfigKey': 'k'}}


@pytest.mark.parametrize(('plural', 'fields', 'path', 'others'), [
    ('nodes', {}, 'metadata name', ['elm']),
    ('nodes', {}, 'metadata labels', [{'pool': 'a', 'node-restriction.kubernetes.io/pool': 'a'}]),
    ('nodes', {}, 'spec configSource', [SOURCE]),
    ('csinodes', {}, 'metadata name', ['elm']),
    *(('certificatesigningrequests', {'spec signerName': signer, 'spec request': signing_request(OAK)},
       'spec request', OTHER_REQUESTS)
      for signer in ('kubernetes.io/kubelet-serving', 'kubernetes.io/kube-apiserver-client-kubelet')),
], ids=lambda value: value if isinstance(value, str) else '')  # fmt: skip
async def test_a_node_creates_only_what_is_about_itself(world, plural, fields, path, others):
    node = await world.user(OAK, 'system:nodes')
    url = f'{STORED[plural].resource.path()}?dryRun=All'
    own = {'metadata': {'name': 'oak'}, **VALID[plural]}
    for field, value in fields.items():
        own = with_field(own, field, value)
    assert (await node.post(url, own)).status == 201
    for other in others:
        assert (await node.post(url, with_field(own, path, other))).status == 403, other
