"""Pod certificates and trust bundles from the signer to the pod's files, in virtual time."""

import asyncio
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from knode.pods.volumes.certificates import CERTIFICATES_MAX
from knode.pods.volumes.manager import Volumes
from tests.support.signer import NAME, Signer, anchor, bundle, mounting, own, trusted
from tests.support.testing.objects import pod, pod_spec

pytestmark = pytest.mark.kubeling(nodes=1)


async def start(cluster, *sources, name='p'):
    """Create a pod. Returns a list that gets the pod's directory `/tls` at each start of its container."""
    starts = []

    async def hold(container):
        starts.append(container.path('/tls'))
        await asyncio.Event().wait()

    cluster.image(name, hold)
    await cluster.apply(pod(name, pod_spec(name, **mounting(*sources))))
    return starts


async def said(cluster, reason):
    return ''.join(e['message'] for e in await cluster.list('events') if e['reason'] == reason)


def leaf(file):
    """The certificate of a credential bundle, which must belong to the bundle's key."""
    found = x509.load_pem_x509_certificate(file.read_bytes())
    assert load_pem_private_key(file.read_bytes(), None).public_key() == found.public_key()
    return found


async def test_a_certificate_is_issued_renewed_and_kept_while_no_signer_answers(cluster, capfd):
    source = own(maxExpirationSeconds=3600, keyPath='key', certificateChainPath='chain')
    starts = await start(cluster, source, trusted(signerName=NAME, labelSelector={}))
    await cluster.never('pod/p', 'Running', within='5s')
    assert 'credential bundle is not issued yet' in await said(cluster, 'FailedMount')
    async with cluster.run(Signer(cluster.client).run()):
        await cluster.eventually('pod/p', 'Ready')
        (tls,) = starts
        first = leaf(tls / 'own.pem')
        first.verify_directly_issued_by(x509.load_pem_x509_certificate((tls / 'ca.pem').read_bytes()))
        assert (tls / 'key').read_text() + (tls / 'chain').read_text() == (tls / 'own.pem').read_text()
        await cluster.clock.advance('29m')
        assert (leaf(tls / 'own.pem'), await cluster.list('podcertificaterequests')) == (first, [])
        await cluster.clock.advance('7m')
        second = leaf(tls / 'own.pem')
        assert second.public_key() != first.public_key()
    await cluster.clock.advance('61m')
    assert await said(cluster, 'CertificateOverdueForRefresh')
    assert await said(cluster, 'CertificateExpired')
    assert (leaf(tls / 'own.pem'), len(starts)) == (second, 1)
    assert (tls / 'key').read_text().splitlines()[1] not in ''.join(capfd.readouterr())


async def test_a_new_agent_keeps_the_files_until_it_has_a_new_certificate(cluster, volumes):
    def agent():
        host = SimpleNamespace(**vars(volumes._host) | {'env': client.env, 'objects': objects, 'node_name': 'node-1'})
        return Volumes(host, volumes._state)

    client = cluster.client
    objects = SimpleNamespace(
        create=client.create,
        follow=volumes.objects.follow,
        read=lambda r, name, namespace: client.get(r, name, namespace if r.namespaced else None),
    )
    (made,) = await cluster.apply(pod('p', pod_spec(schedulerName='none')))
    made['spec']['volumes'] = mounting(own(keyType='ED25519'))['volumes']
    old = agent()
    new = agent()
    file = volumes.path('tls') / 'own.pem'
    async with cluster.run(Signer(client).run()):
        await old.set_up(made)
    first = leaf(file)
    old.release()
    new.resume()
    await new.refresh(made)
    assert leaf(file) == first
    async with cluster.run(Signer(client).run()):
        new.stale.clear()
        await cluster.eventually(new.stale.is_set)
    await new.refresh(made)
    assert leaf(file).public_key() != first.public_key()
    new.release()
    await new.remove()


async def test_a_pod_does_not_start_after_a_denial_or_with_too_many_certificates(cluster):
    class Refusing(Signer):
        def issue(self, request):
            return {'conditions': [super().issue(request)['conditions'][0] | {'type': 'Denied', 'reason': 'No'}]}

    async with cluster.run(Refusing(cluster.client).run()):
        await start(cluster, own())
        await start(cluster, *(own(credentialBundlePath=str(n)) for n in range(CERTIFICATES_MAX + 1)), name='many')
        await cluster.never('pods', 'Running', within='30s')
    assert 'was denied, reason="No"' in await said(cluster, 'Denied')
    assert f'at most {CERTIFICATES_MAX}' in await said(cluster, 'FailedMount')
    assert len(await cluster.list('podcertificaterequests')) == 1


async def test_a_file_follows_the_bundles_that_it_selects(cluster):
    one = anchor('one')
    two = anchor('two')
    live = {'live': 'yes'}
    await cluster.apply(bundle('a', one, NAME, live), bundle('b', f'note\n{two}{one}', NAME))
    starts = await start(cluster, trusted(signerName=NAME, labelSelector={'matchLabels': live}))
    await cluster.eventually('pod/p', 'Ready')
    read = (starts[0] / 'ca.pem').read_text
    assert read() == one
    await cluster.patch('clustertrustbundle/example.com:pods:b', {'metadata': {'labels': live}})
    await cluster.eventually(lambda: read() == one + two, within='2s')
    await cluster.delete('clustertrustbundle/example.com:pods:a')
    await cluster.eventually(lambda: read() == two + one, within='2s')
