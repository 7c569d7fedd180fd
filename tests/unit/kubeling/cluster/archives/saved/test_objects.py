"""What becomes of the objects of a saved cluster in a copy, and which of them need the user's consent."""

import base64
import io
import json
import random
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509

from kcore.env import Env
from kcore.features.choice import ReleaseChoice
from kubeling.cluster.archives.saved import adaptation, file
from kubeling.cluster.archives.saved import objects as stored
from kubeling.cluster.archives.saved.adaptation import AdaptedObjects, TargetCluster
from kubeling.cluster.archives.saved.consent import POOL, Inspector
from kubeling.cluster.archives.saved.index import AddressRanges
from kubeling.cluster.archives.saved.parts import Damaged
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.archives.saved.craft import Craft

VOLUMES = 'storage.kubeling.dev/localvolumes'
STRICT = Inspector(
    ReleaseChoice('1.35'), has_processes=True, is_private=False, allows_programs=False, has_namespaces=True
)
LAYOUT = Layout(Path('/copy'), ClusterSettings(port_base=6440))


def authority() -> Authority:
    return Authority(Path('/'), replace(Env.sim(0), clock=Env.real().clock))


@pytest.fixture
def copied(tmp_path):
    """Makes the objects of a copy, by their keys without `/registry/`."""

    def copy(craft: Craft, inspector=STRICT, **changes) -> dict:
        place = TargetCluster(
            AddressRanges.of(LAYOUT), ['node-1', 'node-2'], 0, 'new-store', Path('/copy/volumes'), copy.authority
        )
        with file.opened(craft.write(tmp_path / 'x.kubeling')) as saved:
            made = AdaptedObjects(saved, replace(place, **changes), inspector, Env.real())
        copy.ready = made.ready
        return {key.removeprefix('/registry/'): json.loads(value) for key, value in made.values.items()}

    copy.authority = authority()
    return copy


def only(objects: dict, prefix: str) -> dict:
    (found,) = (obj for key, obj in objects.items() if key.startswith(prefix))
    return found


def test_a_copy_has_no_address_path_or_certificate_of_the_original(copied):
    craft = Craft(small=False)
    objects = copied(craft)
    for obj in objects.values():
        obj['metadata'].pop('managedFields', None)  # they name items of lists that are gone
    text = json.dumps({key: obj for key, obj in objects.items() if not key.startswith(VOLUMES)})
    old = craft.index
    prefixes = [cidr.removesuffix('0.0/16') for cidr in old['ranges'].values()]
    assert [word for word in (*prefixes, '/tmp/', old['authority'].split()[2], ':22803') if word in text] == []
    address = craft.one('services', 'default/web')['spec']['clusterIP'].replace('127.100.', '127.96.')
    assert objects['services/default/web']['spec']['clusterIPs'] == [address]
    assert objects[f'ranges/serviceips/{address}']['owner'] == 'default/web'
    assert objects[f'networking.k8s.io/ipaddresses/{address}']['metadata']['name'] == address
    assert objects['nodes/node-2']['spec']['podCIDR'].startswith('127.64.')
    assert objects['nodes/node-2']['metadata']['labels']['disk'] == 'fast'
    assert objects['configmaps/default/kube-root-ca.crt']['data']['ca.crt'].encode() == copied.authority.certificate_pem
    assert (
        objects['namespaces/kube-system']['metadata']['uid']
        != craft.one('namespaces', 'kube-system')['metadata']['uid']
    )
    assert only(objects, VOLUMES)['spec']['store'] == 'new-store'
    pod = only(objects, 'pods/')
    assert (pod['status']['phase'], copied.ready) == ('Pending', {f'default/{pod["metadata"]["name"]}'})


def test_a_copy_moves_the_addresses_of_both_families_and_needs_both(copied):
    craft = Craft(small=False)
    craft.index['ranges']['pods'] += ',fd11::/56'
    craft.index['ranges']['services'] += ',fd12::/112'
    craft.one('services', 'default/web')['spec']['clusterIPs'].append('fd12::77')
    craft.one('nodes', 'node-2')['spec']['podCIDRs'].append('fd11:0:0:1::/64')
    dual = override(pod_range='10.1.0.0/16,fd21::/56', service_range='10.2.0.0/16,fd22::/112')
    objects = copied(craft, ranges=AddressRanges.of(LAYOUT.changed(dual)))
    assert objects['services/default/web']['spec']['clusterIPs'][1:] == ['fd22::77']
    assert objects['nodes/node-2']['spec']['podCIDRs'][1:] == ['fd21:0:0:1::/64']
    with pytest.raises(ClusterError, match='a copy needs the IP families of the saved cluster'):
        copied(craft)


def test_credentials_that_would_open_every_copy_are_dropped_also_from_a_strangers_file(copied):
    craft = Craft()
    craft.one('secrets', 'default/token')['data']['token'] = 'dG9rZW4='
    craft.add('secrets', 'Secret', 'kube-system/bootstrap-token-abcdef', type='bootstrap.kubernetes.io/token')
    signer = {'signerName': 'kubernetes.io/kube-apiserver-client'}
    craft.add('certificates.k8s.io/certificatesigningrequests', 'CertificateSigningRequest', 'eve', spec=signer)
    craft.add('coordination.k8s.io/leases', 'Lease', 'default/operator', spec={'holderIdentity': 'old'})
    objects = copied(craft, None)
    assert list(objects['secrets/default/token']['data']) == ['namespace']
    assert not [key for key in objects if 'bootstrap-token' in key or 'signingrequests' in key]
    assert objects['coordination.k8s.io/leases/default/operator']['spec'] == {}


def test_what_kube_system_owns_follows_its_new_uid(copied):
    owner = {'apiVersion': 'v1', 'kind': 'Namespace', **(craft := Craft()).one('namespaces', 'kube-system')['metadata']}
    craft.add('configmaps', 'ConfigMap', 'default/owned')['metadata']['ownerReferences'] = [owner]
    objects = copied(craft, None)
    (owner,) = objects['configmaps/default/owned']['metadata']['ownerReferences']
    assert owner['uid'] == objects['namespaces/kube-system']['metadata']['uid']


def test_pods_and_volumes_leave_a_node_that_the_copy_lacks(copied):
    craft = Craft()
    craft.add('pods', 'Pod', 'default/alone', spec=craft.one('pods')['spec'])
    objects = copied(craft, nodes=['node-1'])
    assert 'nodes/node-2' not in objects
    assert only(objects, 'pods/')['spec']['nodeName'] == only(objects, VOLUMES)['spec']['nodeName'] == 'node-1'
    assert '["node-1"]' in json.dumps(only(objects, 'persistentvolumes/')['spec']['nodeAffinity'])


def test_a_service_that_does_not_fit_into_a_smaller_range_gets_a_free_address(copied):
    small = LAYOUT.changed(override(pod_range='10.1.0.0/24', service_range='10.2.0.0/27'))
    objects = copied(Craft(), ranges=AddressRanges.of(small))
    addresses = {
        key.rpartition('/')[2]: obj['spec']['clusterIP'] for key, obj in objects.items() if key[:9] == 'services/'
    }
    assert addresses == {
        'kubernetes': '10.2.0.1',
        'kube-dns': '10.2.0.10',
        'web': '10.2.0.11',
        'kubeling-ingress': '10.2.0.12',
    }
    assert {objects[f'nodes/node-{n}']['spec'].get('podCIDR') for n in (1, 2)} == {'10.1.0.0/24', None}


def test_the_new_authority_signs_serving_certificates_again_but_none_of_clients(copied):
    craft = Craft()
    old = authority()
    craft.index['authority'] = old.certificate_pem.decode()
    both = old.issue(Leaf('hook', 'hook', serves=('hook.default.svc',)))[0]
    pems = {'serving': old.sign_again(x509.load_pem_x509_certificate(both)), 'both': both}
    secret = craft.add(
        'secrets', 'Secret', 'default/tls', data={k: base64.b64encode(v).decode() for k, v in pems.items()}
    )
    hooks = [{'clientConfig': {'caBundle': base64.b64encode(old.certificate_pem).decode()}}]
    craft.add('admissionregistration.k8s.io/validatingwebhookconfigurations', 'Configuration', 'hook', webhooks=hooks)
    objects = copied(craft, None)
    new = copied.authority.certificate_pem
    data = objects['secrets/default/tls']['data']
    before, after = map(x509.load_pem_x509_certificate, (both, base64.b64decode(data['serving'])))
    after.verify_directly_issued_by(x509.load_pem_x509_certificate(new))
    assert after.public_key() == before.public_key()
    assert 'hook.default.svc' in str(after.extensions.get_extension_for_class(x509.SubjectAlternativeName))
    assert data['both'] == secret['data']['both']
    assert base64.b64decode(only(objects, 'admissionregistration')['webhooks'][0]['clientConfig']['caBundle']) == new


EXPORT = {'server': 'nas', 'path': '/'}
PLAIN = {'name': 'c', 'image': 'nginx:1', 'imagePullPolicy': 'Never', 'terminationMessagePolicy': 'File'}


def add_export(craft):
    spec = craft.one('persistentvolumes')['spec']
    del spec['local']
    spec['nfs'] = EXPORT


def pod_spec(**fields):
    return lambda craft: craft.one('pods')['spec'].update(fields)


def container(**fields):
    return lambda craft: craft.one('apps/deployments')['spec']['template']['spec']['containers'][0].update(fields)


@pytest.mark.parametrize(
    ('change', 'words', 'accepted_with'),
    [
        (pod_spec(hostPID=True), 'Pod default/web-.* beyond the Pod Security level baseline', {'has_processes': False}),
        (pod_spec(hostNetwork=True), r'\(host namespaces\)', {'is_private': True}),
        (container(securityContext={'privileged': True}), r'Deployment default/web .*\(privileged\)', None),
        (container(image='host:/bin/sh'), 'runs host:/bin/sh of this machine', {'allows_programs': True}),
        (lambda c: c.one('services', 'default/web')['spec'].update(externalIPs=['10.0.0.1']), 'listens at', None),
        (lambda c: c.one('persistentvolumes')['metadata'].pop('annotations'), 'is the host path /', None),
        (lambda c: c.add('configmaps', 'ConfigMap', POOL, data={'addresses': '10.0.0.1'}), 'listen at 10.0.0.1', None),
        (pod_spec(volumes=[{'name': 'v', 'nfs': EXPORT}], containers=[PLAIN]), 'mounts an NFS export', None),
        (add_export, 'is an export of the NFS server nas', {'has_processes': False}),
        (lambda c: c.one(VOLUMES)['spec'].update(recycle='/srv'), 'empties /srv', None),
        (lambda c: c.add('configmaps', 'ConfigMap', 'default/x', data={'../x': ''}), r'is invalid \(data', None),
        (lambda c: c.one('pods')['spec']['volumes'][0].update(name='../x'), r'is invalid \(spec.volumes', None),
        (lambda c: c.one('apps/deployments')['spec'].update(replicas='x'), 'Deployment default/web is invalid', None),
    ],
)
def test_an_object_that_reaches_the_machine_needs_consent(copied, change, words, accepted_with):
    craft = Craft()
    change(craft)
    with pytest.raises(ClusterError, match=f'needs your consent: .*{words}.* add --trust'):
        copied(craft)
    assert copied(craft, accepted_with and replace(STRICT, **accepted_with))


def test_any_pod_needs_consent_where_the_machine_gives_no_namespaces(copied):
    with pytest.raises(ClusterError, match='runs nginx:1 without namespaces'):
        copied(Craft(), replace(STRICT, has_namespaces=False))


@pytest.mark.parametrize(
    'change',
    [
        lambda c: c.add(VOLUMES, 'LocalVolume', '..', spec={'store': 'x', 'deleted': True}),
        lambda c: c.one(VOLUMES)['metadata'].update(name='../pki'),
        lambda c: c.one(VOLUMES)['spec'].update(source='../../home'),
        lambda c: c.one('pods')['metadata'].update(uid='../../x'),
        lambda c: c.objects.update({'/elsewhere/pods/default/x': c.one('pods')}),
        lambda c: c.one('secrets')['data'].update(big='x' * (10 << 20)),
    ],
)
def test_an_object_that_no_cluster_can_have_stored_is_refused(copied, change):
    craft = Craft()
    change(craft)
    with pytest.raises(ClusterError, match='is damaged'):
        copied(craft)


def test_more_objects_than_the_index_announces_are_refused(tmp_path):
    place = TargetCluster(AddressRanges.of(LAYOUT), [], 0, '', Path('/'), authority())
    path = Craft().write(tmp_path / 'x.kubeling', {'objects': 9000})
    with file.opened(path) as saved, pytest.raises(ClusterError, match='larger than its index says'):
        AdaptedObjects(saved, place, None, Env.real())


def places(value, holder=None, key=None):
    if holder is not None:
        yield holder, key
    if isinstance(value, dict | list) and key != 'managedFields':
        for name in value if isinstance(value, dict) else range(len(value)):
            yield from places(value[name], value, name)


def test_fuzzed_objects_are_copied_or_refused(copied):
    rng = random.Random(3)
    outcomes = set()
    wrong = [None, 0, -1, 1e300, True, '', '../x', '\x1b[2J', '1.2.3.4/x', [], [None], [{}], {}, {'a': None}]
    for _ in range(60):
        craft = Craft()
        craft.objects = dict(rng.sample(sorted(craft.objects.items()), 10))
        holder, key = rng.choice([*places(craft.objects)])
        holder[key] = rng.choice(wrong)
        try:
            outcomes.add(copied(craft) and 'copied')
        except ClusterError as e:
            outcomes.add('refused' if str(e).isprintable() else str(e))
    assert outcomes == {'copied', 'refused'}


@pytest.mark.parametrize('limit', ['JSON_BYTES_MAX', 'PLAIN_BYTES_MAX'])
def test_an_object_is_refused_once_it_passes_a_limit_of_the_store(copied, monkeypatch, limit):
    craft = Craft()
    craft.objects.clear()
    size = len(stored.encode(craft.add('configmaps', 'ConfigMap', 'default/large', data={'a': 'x' * 100})))
    monkeypatch.setattr(adaptation, limit, size)
    assert list(copied(craft, None)) == ['configmaps/default/large']
    monkeypatch.setattr(adaptation, limit, size - 1)
    with pytest.raises(ClusterError, match='configmaps/default/large is larger than the store allows'):
        copied(craft, None)


@pytest.mark.parametrize('limit', ['KEY_BYTES_MAX', 'JSON_BYTES_MAX'])
def test_no_key_or_object_is_read_that_is_longer_than_the_store_allows(monkeypatch, limit):
    key = '/registry/configmaps/default/a'
    obj = Craft().add('configmaps', 'ConfigMap', 'default/a')
    room = stored.write([(key, stored.encode(obj))], part := io.BytesIO())
    size = len(key if limit == 'KEY_BYTES_MAX' else stored.encode(obj))
    monkeypatch.setattr(stored, limit, size)
    assert list(stored.read(io.BytesIO(part.getvalue()), room)) == [(key, obj)]
    monkeypatch.setattr(stored, limit, size - 1)
    with pytest.raises(Damaged, match='larger than the store allows'):
        list(stored.read(io.BytesIO(part.getvalue()), room))
