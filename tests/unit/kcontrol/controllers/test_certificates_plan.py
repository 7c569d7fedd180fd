"""Which node certificates are approved automatically, and what a signed certificate contains."""

import base64
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kclient.certificates import NODE_CLIENT_SIGNER, NODE_SERVING_SIGNER, new_key, request
from kcontrol.controllers.certificates.plan import asked_permission, serves_only
from kcontrol.controllers.certificates.signing import Authority


def parsed(csr: dict) -> x509.CertificateSigningRequest:
    return x509.load_pem_x509_csr(base64.b64decode(csr['spec']['request']))


def serving(*names: str, user: str = 'system:node:n1') -> dict:
    csr = request(new_key(), user, ('system:nodes',), signer=NODE_SERVING_SIGNER, serves=names)
    return {**csr, 'spec': {**csr['spec'], 'username': 'system:node:n1'}}


@pytest.mark.parametrize(('names', 'own'), [
    (('n1', '10.0.0.1'), True), (('10.0.0.1',), True), (('n1',), True),
    (('kubernetes', '10.0.0.1'), False), (('n2', '10.0.0.1'), False), (('n1', '10.0.0.9'), False),
    (('n1', '10.96.0.1'), False),
])  # fmt: skip
def test_a_node_gets_a_serving_certificate_only_for_its_own_name_and_no_foreign_address(
    names: tuple[str, ...], own: bool
):
    assert serves_only(parsed(serving(*names)), {'10.0.0.9', '10.96.0.1'}) is own


def test_a_serving_certificate_must_be_requested_by_the_node_itself():
    mine = serving('n1')
    foreign = serving('n2', user='system:node:n2')
    assert (asked_permission(mine, parsed(mine)) or {})['subresource'] == 'selfnodeserver'
    assert asked_permission(foreign, parsed(foreign)) is None


def test_a_client_certificate_for_another_node_needs_the_permission_of_a_bootstrapper():
    csr = request(new_key(), 'system:node:n2', ('system:nodes',), signer=NODE_CLIENT_SIGNER)
    for user, kind in (('system:bootstrap:abcdef', 'nodeclient'), ('system:node:n2', 'selfnodeclient')):
        asked = {**csr, 'spec': {**csr['spec'], 'username': user}}
        assert (asked_permission(asked, parsed(asked)) or {})['subresource'] == kind


NOW = datetime(2026, 1, 2, tzinfo=UTC)


def signed(usages: set[str], key_id: bytes | None = b'any digest') -> x509.Certificate:
    """A certificate signed by an authority whose subject key identifier is `key_id`."""
    key = new_key()
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, 'authority')])
    own = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(NOW - timedelta(days=9))
        .not_valid_after(NOW + timedelta(days=9))
    )
    if key_id is not None:
        own = own.add_extension(x509.SubjectKeyIdentifier(key_id), critical=False)
    authority = Authority(own.sign(key, hashes.SHA256()), key)
    asked = parsed(request(new_key(), 'carol', ('team',), signer='kubernetes.io/kube-apiserver-client'))
    return x509.load_pem_x509_certificate(authority.sign(asked, usages, NOW, 3600))


def has(certificate: x509.Certificate, extension: type[x509.ExtensionType]) -> bool:
    return any(isinstance(e.value, extension) for e in certificate.extensions)


def test_a_certificate_with_only_client_auth_has_no_key_usage_extension():
    made = signed({'client auth'})
    assert not has(made, x509.KeyUsage)
    extended = made.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert [*extended] == [ExtendedKeyUsageOID.CLIENT_AUTH]
    usage = signed({'client auth', 'digital signature'}).extensions.get_extension_for_class(x509.KeyUsage)
    assert (usage.critical, usage.value.digital_signature, usage.value.key_encipherment) == (True, True, False)


def test_a_certificate_copies_the_key_identifier_of_its_authority():
    named = signed({'client auth'}).extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value
    assert named.key_identifier == b'any digest'
    assert not has(signed({'client auth'}, None), x509.AuthorityKeyIdentifier)
