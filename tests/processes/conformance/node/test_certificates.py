"""Upstream's conformance tests of trust bundles and certificates in pods. The signer is the manual's."""

from functools import partial
from typing import Any

import pytest
from cryptography import x509

from kclient.errors import ApiError
from kcore.contracts.certificates import TRUST_BUNDLES
from kcore.meta.gvk import EVENTS
from kcore.meta.objects import Obj
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, World, says
from tests.support.conformance.scenarios import together
from tests.support.signer import Signer, anchor, bundle, mounting, own, signing, trusted

pytestmark = pytest.mark.needs('userns')
conformance = pytest.mark.conformance

BY_LABELS = 'should be capable to mount multiple trust bundles by signer+labels'
NO_START = 'should prevent a pod from starting if: sets optional=false and'
LIFETIMES = 'Projected PodCertificate MaxExpirationSeconds validations'
TLS = """
import os, socket, ssl, sys
serves = len(sys.argv) == 1
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if serves else ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_REQUIRED
context.load_cert_chain('/tls/own.pem')
context.load_verify_locations('/tls/ca.pem')
if serves:
    listener = socket.create_server((os.environ['POD_IP'], 0))
    print('port', listener.getsockname()[1], flush=True)
    with context.wrap_socket(listener.accept()[0], server_side=True) as peer:
        peer.sendall(b'you are ' + peer.getpeercert()['subjectAltName'][0][1].encode())
else:
    print(context.wrap_socket(socket.create_connection(sys.argv[1:])).recv().decode())
"""


def case(name: str, *values: Any) -> Any:
    return pytest.param(*values, marks=conformance(name), id=name.rpartition('should ')[2])


def signer_of(world: World) -> str:
    return f'notary.example/desk-{world.namespace}'


async def ten_bundles(world: World) -> list[str]:
    """Of one signer 1 to 3 are in use, 6 and 7 are not, and the rest has no label. 4 has no signer, and 5 another."""
    anchors = [anchor(f'root{n}') for n in range(10)]
    in_use = {1: 'true', 2: 'true', 3: 'true', 6: 'false', 7: 'false'}
    for n, text in enumerate(anchors):
        signer = {4: '', 5: f'{signer_of(world)}-two'}.get(n, signer_of(world))
        labels = {'in-use': in_use[n]} if n in in_use else {}
        await world.client.create(TRUST_BUNDLES, bundle(f'{world.namespace}.{n}', text, signer, labels))
    return anchors


async def mounts(world: World, name: str, source: Obj, anchors: list[str]) -> None:
    script = 'stat -Lc %a /tls/ca.pem; cat /tls/ca.pem'
    assert await world.output(name, 'sh', '-c', script, **mounting(source)) == '644\n' + ''.join(anchors)


@conformance('should be able to mount a single ClusterTrustBundle by name')
@together
async def test_a_bundle_is_mounted_by_its_name(world: World) -> None:
    anchors = await ten_bundles(world)
    await mounts(world, 'found', trusted(name=f'{world.namespace}.4'), [anchors[4]])
    await mounts(world, 'missing', trusted(name='never.made', optional=True), [])


@pytest.mark.parametrize(
    ('selector', 'found'),
    [
        case(
            f'{BY_LABELS} can combine multiple CTBs with signer name and label selector',
            {'matchLabels': {'in-use': 'true'}},
            (1, 2, 3),
        ),
        case(f'{BY_LABELS} can combine all signer CTBs with an empty label selector', {}, (0, 1, 2, 3, 6, 7, 8, 9)),
        case(f'{BY_LABELS} should start if only signer name and nil label selector + optional=true', None, ()),
        case(
            f'{BY_LABELS} should start if only signer name and explicit label selector matches nothing + optional=true',
            {'matchLabels': {'colour': 'none'}},
            (),
        ),
    ],
)
@together
async def test_bundles_are_mounted_by_signer_and_labels(world: World, selector: Any, found: tuple[int, ...]) -> None:
    anchors = await ten_bundles(world)
    source = trusted(signerName=signer_of(world), labelSelector=selector, optional=not found)
    await mounts(world, 'p', source, [anchors[n] for n in found])


@pytest.mark.parametrize(
    'name',
    [
        case(f'{NO_START} no trust bundle matches query', ''),
        case(f'{NO_START} the configured CTB does not exist', 'never-made'),
    ],
)
@together
async def test_a_pod_waits_for_a_bundle_that_is_not_optional(world: World, name: str) -> None:
    await ten_bundles(world)
    unknown = {'signerName': signer_of(world), 'labelSelector': {'matchLabels': {'in-use': 'unknown'}}}
    await world.create('p', 'true', **mounting(trusted(**{'name': name} if name else unknown, optional=False)))
    events = partial(world.client.list, EVENTS, world.namespace, field_selector='reason=FailedMount')
    await until(events, lambda found: any('ClusterTrustBundle' in e['message'] for e in found.items), **PATIENTLY)
    pod = await world.until('p', lambda p: p['status'].get('containerStatuses'))
    (ready,) = (c for c in pod['status']['conditions'] if c['type'] == 'Ready')
    assert (pod['status']['phase'], ready['status'], ready['reason']) == ('Pending', 'False', 'ContainersNotReady')
    assert ready['message'] == 'containers with unready status: [c]'


def separately(*sources: Obj) -> Obj:
    parts = [mounting(source, name=f'v{n}') for n, source in enumerate(sources)]
    mounted = [part['container']['volumeMounts'][0] for part in parts]
    return {'container': {'volumeMounts': mounted}, 'volumes': [part['volumes'][0] for part in parts]}


@conformance('should be able to specify multiple CTB volumes')
@together
async def test_a_pod_has_several_volumes_of_bundles(world: World) -> None:
    anchors = await ten_bundles(world)
    unused = {'matchLabels': {'in-use': 'false'}}
    volumes = separately(
        trusted(name=f'{world.namespace}.4'), trusted(signerName=signer_of(world), labelSelector=unused)
    )
    text = await world.output(
        'p', 'sh', '-c', 'for f in /v0/ca.pem /v1/ca.pem; do stat -Lc %a $f; cat $f; done', **volumes
    )
    assert text == f'644\n{anchors[4]}644\n{anchors[6]}{anchors[7]}'


@conformance('should be able to mount a big number (>100) of CTBs')
@together
async def test_150_bundles_are_mounted_as_files_as_volumes_and_as_one_file(world: World) -> None:
    anchors = [anchor(f'root{n}') for n in range(150)]
    made = [
        await world.client.create(TRUST_BUNDLES, bundle(f'{n:03}', a, signer_of(world))) for n, a in enumerate(anchors)
    ]
    sources = [trusted(f'{n}.pem', name=b['metadata']['name']) for n, b in enumerate(made)]
    assert await world.output('files', 'cat', '/tls/77.pem', **mounting(*sources)) == anchors[77]
    assert await world.output('volumes', 'cat', '/v149/149.pem', **separately(*sources)) == anchors[149]
    await mounts(world, 'one', trusted(signerName=signer_of(world), labelSelector={}), anchors)


@together
async def test_the_bundle_of_the_api_server_is_published_and_restored(world: World) -> None:
    signer = 'kubernetes.io/kube-apiserver-serving'
    listing = partial(world.client.list, TRUST_BUNDLES, field_selector=f'spec.signerName={signer}')
    (held,) = (await until(listing, lambda found: found.items, **PATIENTLY)).items
    assert held['spec']['trustBundle'].encode() == world.client.config.ca_data
    await world.client.create(TRUST_BUNDLES, bundle('other', anchor('a'), signer))
    await world.client.patch(TRUST_BUNDLES, held['metadata']['name'], {'spec': {'trustBundle': anchor('b')}})
    await until(listing, lambda found: [b['spec'] for b in found.items] == [held['spec']], **PATIENTLY)


@pytest.mark.parametrize(
    ('asked', 'lifetime_s'),
    [
        case(
            f'{LIFETIMES} should issue certificate with default life time (24h) when MaxExpirationSeconds is not set',
            None,
            86400,
        ),
        case(
            f'{LIFETIMES} should issue certificate with specified duration (1h) when MaxExpirationSeconds is set',
            3600,
            3600,
        ),
    ],
)
@together
async def test_a_certificate_has_the_lifetime_that_the_pod_asks_for(world: World, asked: Any, lifetime_s: int) -> None:
    source = own(signer_of(world), maxExpirationSeconds=asked, certificateChainPath='chain')
    async with signing(Signer(world.client, signer_of(world))):
        leaf = x509.load_pem_x509_certificate(
            (await world.output('p', 'cat', '/tls/chain', **mounting(source))).encode()
        )
    assert (leaf.not_valid_after_utc - leaf.not_valid_before_utc).total_seconds() == lifetime_s


@pytest.mark.parametrize(
    ('asked', 'why'),
    [
        case(
            f'{LIFETIMES} should reject pod creation when MaxExpirationSeconds exceeds maximum (91d)',
            91 * 86400 + 1,
            '<= 7862400',
        ),
        case(
            f'{LIFETIMES} should reject pod creation when MaxExpirationSeconds is less than minimum (1h)',
            3599,
            '>= 3600',
        ),
    ],
)
@together
async def test_a_pod_cannot_ask_for_any_lifetime(world: World, asked: int, why: str) -> None:
    with pytest.raises(ApiError, match=f'if provided, maxExpirationSeconds must be {why}'):
        await world.create('p', 'true', **mounting(own(maxExpirationSeconds=asked)))


class Overriding(Signer):
    def identity(self, request: Obj) -> str:
        path = request['spec'].get('unverifiedUserAnnotations', {}).get('notary.example/path')
        return f'spiffe://cluster.local{path}' if path else super().identity(request)


@pytest.mark.parametrize(
    'path',
    [
        case('Projected PodCertificate should allow server and client pods to establish an mTLS connection', ''),
        case('Projected PodCertificate should honor UserAnnotations for SPIFFE URI path', '/night-shift'),
    ],
)
@together
async def test_two_pods_prove_their_identities_to_each_other(world: World, path: str) -> None:
    notes = {'notary.example/path': path} if path else {}
    spec = mounting(
        own(signer_of(world), userAnnotations=notes), trusted(signerName=signer_of(world), labelSelector={})
    )
    spec['container']['env'] = [{'name': 'POD_IP', 'valueFrom': {'fieldRef': {'fieldPath': 'status.podIP'}}}]
    async with signing(Overriding(world.client, signer_of(world))):
        await world.create('server', 'python3', '-c', TLS, image='python', **spec)
        address = (await world.running('server'))['status']['podIP']
        port = (await says(world, 'server', '\n')).split()[1]
        text = await world.output('client', 'python3', '-c', TLS, address, port, image='python', **spec)
    assert text == f'you are spiffe://cluster.local{path or f"/ns/{world.namespace}/sa/default"}\n'
