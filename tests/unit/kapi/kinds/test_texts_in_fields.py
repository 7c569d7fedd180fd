"""Fields whose text has a format of its own, which the schema does not check."""

import base64

import pytest

from tests.support.hush import hushed
from tests.support.kapi.kinds.valid import STORED


@pytest.mark.parametrize('text', ['{', '[]', '{"preferAvoidPods": 1}'])
def test_a_node_is_refused_if_its_avoided_pods_are_malformed(text):
    notes = {'scheduler.alpha.kubernetes.io/preferAvoidPods': text}
    node = {'metadata': {'name': 'n', 'annotations': notes}, 'spec': {}, 'status': {}}
    [error] = STORED['nodes'].strategy.validate(node, None)
    assert 'must be a JSON object with the list `preferAvoidPods`' in error.message


def test_a_tls_secret_with_a_malformed_certificate_gets_a_warning():
    def pem(label):
        return base64.b64encode(f'-----BEGIN {label}-----\n{hushed("x")}\n-----END {label}-----\n'.encode()).decode()

    data = {'tls.crt': pem('CERTIFICATE'), 'tls.key': pem('PRIVATE KEY')}
    secret = {'metadata': {'name': 's'}, 'type': 'kubernetes.io/tls', 'data': data}
    assert list(STORED['secrets'].strategy.warnings(secret, None)) == ['x509: malformed certificate']
