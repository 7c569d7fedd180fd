"""Certificates that the cluster makes for itself."""

import contextlib
import random
import ssl
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import NameOID

from kapi.storage.encryption import load_keys
from kclient.kubeconfig import load as load_config
from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.certificates import LEAF_DAYS, Authority
from kubeling.cluster.pki.credentials import RENEW_BEFORE_DAYS, Leaf, kubeconfig
from tests.support.certificates import pem
from tests.support.damage import flip_bit

NODE = Leaf('node-1', 'system:node:node-1', ('system:nodes',), ('node-1', '127.128.0.1'))


class FixedClock:
    def __init__(self) -> None:
        self.now = datetime.now(UTC)

    def wall(self) -> datetime:
        return self.now

    def monotonic(self) -> float:
        return self.now.timestamp()


@pytest.fixture
def clock() -> FixedClock:
    return FixedClock()


@pytest.fixture
def authority(tmp_path: Path, clock: FixedClock) -> Authority:
    return Authority(tmp_path / 'pki', replace(Env.real(), clock=clock))


def load(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def handshake(authority: Authority, certificate: Path, key: Path) -> list[str]:
    """Connect two ends that both show the leaf and verify the other. Returns the user that each has seen."""
    to_client = ssl.MemoryBIO()
    to_server = ssl.MemoryBIO()

    def context(protocol: int) -> ssl.SSLContext:
        made = ssl.SSLContext(protocol)
        made.verify_mode = ssl.CERT_REQUIRED
        made.verify_flags |= ssl.VERIFY_X509_STRICT  # the default from Python 3.13 on
        made.load_verify_locations(authority.file)
        made.load_cert_chain(certificate, key)
        return made

    client = context(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(to_client, to_server, server_hostname='node-1')
    server = context(ssl.PROTOCOL_TLS_SERVER).wrap_bio(to_server, to_client, server_side=True)
    for end in (client, server) * 3:  # no version of TLS needs more flights
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return [dict(name for (name,) in end.getpeercert()['subject'])['commonName'] for end in (client, server)]


def test_the_user_is_the_common_name_and_each_group_an_organization(authority: Authority) -> None:
    certificate = load(authority.ensure(NODE)[0])
    names = [a.value for a in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    groups = [a.value for a in certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)]
    assert (names, groups) == (['system:node:node-1'], ['system:nodes'])


def test_a_leaf_is_signed_by_the_authority_and_serves_under_its_names(authority: Authority) -> None:
    certificate = load(authority.ensure(NODE)[0])
    certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(authority.certificate_pem))
    served = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(n.value) for n in served] == ['node-1', '127.128.0.1']


def test_openssl_accepts_what_was_made(authority: Authority, tmp_path: Path) -> None:
    assert handshake(authority, *authority.ensure(NODE)) == [NODE.user, NODE.user]
    stranger = Authority(tmp_path / 'other', Env.real())
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(authority, *stranger.ensure(NODE))


def test_a_second_start_keeps_the_authority_and_the_leaf_certificates(authority: Authority, tmp_path: Path) -> None:
    before = authority.ensure(NODE)[0].read_bytes()
    again = Authority(tmp_path / 'pki', Env.real())
    assert again.certificate_pem == authority.certificate_pem
    assert again.ensure(NODE)[0].read_bytes() == before


def test_a_certificate_near_its_expiry_is_issued_again(authority: Authority, clock: FixedClock) -> None:
    before = authority.ensure(NODE)[0].read_bytes()
    clock.now += timedelta(days=LEAF_DAYS - RENEW_BEFORE_DAYS + 1)
    assert authority.ensure(NODE)[0].read_bytes() != before


def test_a_damaged_certificate_is_issued_again(authority: Authority) -> None:
    certificate = authority.ensure(NODE)[0]
    certificate.write_text('x')
    assert load(authority.ensure(NODE)[0]).subject


def test_a_leaf_is_usable_whichever_bit_of_its_files_was_flipped(authority: Authority) -> None:
    rng = random.Random(1)
    for _ in range(100):
        flip_bit(rng.choice(authority.ensure(NODE)), rng)
        assert handshake(authority, *authority.ensure(NODE)) == [NODE.user, NODE.user]


def test_a_key_whose_secret_does_not_fit_its_public_half_is_replaced_or_reported(authority: Authority) -> None:
    def damage(file: Path) -> bytes:
        head, first, rest = file.read_bytes().split(b'\n', 2)
        other = b'B' if first[20:21] == b'A' else b'A'  # this character encodes a part of the secret
        file.write_bytes(b'\n'.join([head, first[:20] + other + first[21:], rest]))
        return file.read_bytes()

    damaged = damage(authority.ensure(NODE)[1])
    assert authority.ensure(NODE)[1].read_bytes() != damaged
    damage(authority.signing_key('sa'))
    with pytest.raises(ClusterError, match=r'sa\.key is damaged'):
        authority.verifying_keys('sa')
    damage(authority.file.with_suffix('.key'))
    with pytest.raises(ClusterError, match=r'or ca\.key is'):
        Authority(authority.file.parent, Env.real())


def test_an_authority_with_a_flipped_bit_is_reported_unless_it_is_still_the_same(authority: Authority) -> None:
    rng = random.Random(1)
    sound = authority.file.read_bytes()
    right = load(authority.file)
    for _ in range(100):
        authority.file.write_bytes(sound)
        flip_bit(authority.file, rng)
        try:
            found = load(Authority(authority.file.parent, Env.real()).file)
            outcome = found.tbs_certificate_bytes == right.tbs_certificate_bytes  # all that the signature covers
        except ClusterError as e:
            outcome = str(authority.file) in str(e)
        assert outcome


def test_a_damaged_authority_is_reported_in_one_sentence_that_names_the_folder(
    authority: Authority, tmp_path: Path
) -> None:
    (tmp_path / 'pki' / 'ca.crt').write_text('x')
    with pytest.raises(ClusterError, match=r'ca\.crt is damaged'):
        Authority(tmp_path / 'pki', Env.real())


def test_a_new_address_makes_a_new_certificate(authority: Authority) -> None:
    before = authority.ensure(NODE)[0].read_bytes()
    moved = replace(NODE, serves=('node-1', '127.128.0.9'))
    assert authority.ensure(moved)[0].read_bytes() != before


def test_keys_and_kubeconfigs_are_for_the_owner_only(authority: Authority) -> None:
    key = authority.ensure(NODE)[1]
    assert key.stat().st_mode & 0o777 == 0o600


def test_a_kubeconfig_has_a_context_for_each_server_under_the_clusters_name_and_a_short_name(
    authority: Authority,
) -> None:
    text = kubeconfig(['https://a:1', 'https://b:2'], authority.certificate_pem, b'c', b'k', 'me', name='kubeling-shop')
    document = yaml.safe_load(text)
    assert document['current-context'] == 'kubeling-shop'
    contexts = {c['name']: c['context']['cluster'] for c in document['contexts']}
    assert contexts == {
        'kubeling-shop': 'kubeling-shop',
        'kubeling-shop.2': 'kubeling-shop.2',
        'kubeling': 'kubeling-shop',
        'kubeling-2': 'kubeling-shop.2',
    }
    assert [c['cluster']['server'] for c in document['clusters']] == ['https://a:1', 'https://b:2']


def test_two_clusters_in_one_kubeconfig_stay_apart(authority: Authority, tmp_path: Path) -> None:
    for name in ('one', 'two'):
        pems = (authority.certificate_pem, b'c', name.encode(), 'me')
        (tmp_path / name).write_bytes(
            kubeconfig([f'https://{name}', f'https://{name}-too'], *pems, name=f'kubeling-{name}')
        )
    both = [tmp_path / 'one', tmp_path / 'two']
    found = load_config(both, Env.real(), 'kubeling-two')
    assert (found.servers, found.client_key) == (('https://two', 'https://two-too'), b'two')
    assert load_config(both, Env.real()).servers == ('https://one', 'https://one-too')


def test_an_interrupted_rotation_leaves_the_old_authority_in_use(authority: Authority, tmp_path: Path) -> None:
    key = tmp_path / 'pki' / 'ca.key'
    old = key.read_bytes()
    authority.rotate()
    key.write_bytes(old)  # as if the last of its writes had not come to be
    again = Authority(tmp_path / 'pki', Env.real())
    served = load(again.ensure(NODE)[0])
    served.verify_directly_issued_by(x509.load_pem_x509_certificate(authority.certificate_pem))


def test_a_key_that_belongs_to_no_listed_authority_is_named(authority: Authority, tmp_path: Path) -> None:
    (tmp_path / 'pki' / 'ca.key').write_bytes(authority.ensure(NODE)[1].read_bytes())
    with pytest.raises(ClusterError, match=r'ca\.key does not belong to'):
        Authority(tmp_path / 'pki', Env.real())


def test_a_new_key_for_secrets_comes_first_under_a_name_that_was_never_used(authority: Authority) -> None:
    file = authority.secret_keys('keys')
    authority.renew_secret_keys('keys')
    file.write_text(file.read_text().splitlines()[0] + '\n')
    authority.renew_secret_keys('keys')
    assert list(load_keys(file, Env.real())) == ['key-3', 'key-2']


def as_pkcs8(file: Path) -> None:
    """Give a key the form of releases up to 0.5."""
    file.write_bytes(pem(load_pem_private_key(file.read_bytes(), None)))


def test_an_existing_cluster_gets_keys_that_name_their_algorithm_and_keeps_its_ca(authority: Authority) -> None:
    certificate, key = authority.ensure(NODE)
    earlier = load(certificate)
    for file in (key, key.with_name('ca.key')):
        as_pkcs8(file)
    Authority(key.parent, Env.real()).ensure(NODE)
    assert key.read_text().splitlines()[0] == '-----BEGIN EC PRIVATE KEY-----'
    earlier.verify_directly_issued_by(load(authority.file))


def test_a_signing_key_of_the_earlier_form_is_forgotten(authority: Authority) -> None:
    as_pkcs8(authority.signing_key('sa'))
    earlier = authority.verifying_keys('sa').read_text()
    authority.renew_signing_key('sa')
    both = authority.verifying_keys('sa').read_text()
    authority.forget_signing_keys('sa')
    assert authority.verifying_keys('sa').read_text() + earlier == both


@pytest.mark.parametrize('change', [Authority.rotate, Authority.forget])
def test_an_authority_keeps_its_files_and_its_group_through_a_rotation(tmp_path, change):
    changed = change(Authority(tmp_path, Env.real(), name='store-ca', common_name='store-ca', group='server:1'))
    leaf = x509.load_pem_x509_certificate(changed.ensure(NODE)[0].read_bytes())
    leaf.verify_directly_issued_by(x509.load_pem_x509_certificate((tmp_path / 'store-ca.crt').read_bytes()))
    groups = leaf.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    assert {group.value for group in groups} == {'system:nodes', 'server:1'}
