"""The objects of a copy trust its new authority wherever they trusted the saved one."""

import base64

import pytest

from kcore.env import Env
from kubeling.cluster.archives.saved.credentials import Earlier
from kubeling.cluster.pki.certificates import Authority

HOLDERS = {
    'secrets': lambda bundle: {'data': {'ca.crt': bundle}},
    'configmaps': lambda bundle: {'binaryData': {'ca.crt': bundle}, 'data': {'empty': ''}},
    'apiregistration.k8s.io/apiservices': lambda bundle: {'spec': {'caBundle': bundle}},
    'admissionregistration.k8s.io/mutatingwebhookconfigurations': lambda bundle: {
        'webhooks': [{'clientConfig': {'caBundle': bundle}}]
    },
    'apiextensions.k8s.io/customresourcedefinitions': lambda bundle: {
        'spec': {'conversion': {'webhook': {'clientConfig': {'caBundle': bundle}}}}
    },
}


@pytest.mark.parametrize('plural', HOLDERS)
def test_the_certificate_of_the_saved_authority_is_replaced(tmp_path, plural):
    old = Authority(tmp_path / 'old', Env.real())
    new = Authority(tmp_path / 'new', Env.real())
    obj = HOLDERS[plural](base64.b64encode(old.certificate_pem).decode())
    Earlier(old.certificate_pem.decode()).renew(plural, obj, new)
    assert obj == HOLDERS[plural](base64.b64encode(new.certificate_pem).decode())
