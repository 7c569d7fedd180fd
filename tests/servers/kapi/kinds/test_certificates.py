"""ClusterTrustBundles and PodCertificateRequests in the API server."""

import base64
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from kcore.contracts.certificates import POD_CERTIFICATE_REQUESTS, TRUST_BUNDLES
from kcore.meta.objects import Obj
from tests.support.certificates import new_key, pem
from tests.support.signer import NAME, Signer, anchor, bundle, mounting, own, request, trusted

CORE = '/api/v1/namespaces/default'
ASKED = POD_CERTIFICATE_REQUESTS.path('default')
TABLE = {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'}


def issued(asked: Obj, late: timedelta = timedelta(0), **spec: Any) -> Obj:
    clock = SimpleNamespace(wall=lambda: datetime.now(UTC) + late)
    return Signer(SimpleNamespace(env=SimpleNamespace(clock=clock))).issue(asked | {'spec': asked['spec'] | spec})


def pod(*sources: Obj, **spec: Any) -> Obj:
    containers = [{'name': 'c', 'image': 'i'}]
    volumes = mounting(*sources)['volumes']
    return {'metadata': {'name': 'p'}, 'spec': {'containers': containers, 'volumes': volumes, **spec}}


async def refuses(api: Any, path: str, cases: list[tuple[Obj, str]]) -> None:
    for body, why in cases:
        assert why in (await api.post(path, body)).json.get('message', ''), why


async def allow(api: Any, name: str, *rules: tuple[str, str, list[str]]) -> None:
    rbac = '/apis/rbac.authorization.k8s.io/v1'
    meta = {'metadata': {'name': name}}
    listed = [{'apiGroups': ['*'], 'verbs': [v], 'resources': [r], 'resourceNames': names} for v, r, names in rules]
    await api.post(f'{rbac}/clusterroles', meta | {'rules': listed})
    bound = {'roleRef': {'kind': 'ClusterRole', 'name': name}, 'subjects': [{'kind': 'User', 'name': 'u'}]}
    await api.post(f'{rbac}/clusterrolebindings', meta | bound)
    await api.get(f'{rbac}/clusterrolebindings')


async def test_bundles_requests_and_their_sources_are_validated(api: Any) -> None:
    good = anchor('a')
    small = ec.generate_private_key(ec.SECP224R1())
    await refuses(
        api,
        TRUST_BUNDLES.path(),
        [
            (bundle('a', 'text'), 'at least one trust anchor'),
            (bundle('a', good + anchor('b', ca=False)), 'entry 1 does not have the CA bit set'),
            (bundle('a', good + good), 'duplicate trust anchor (indices [0 1])'),
            (bundle('a', good.replace('CERTIFICATE', 'X')), 'entry 0 has bad block type: X'),
            (bundle('a', good.replace('MII', 'AII', 1)), 'entry 0 does not parse'),
            (bundle('a', good + 'x' * 2**20), 'may not be more than 1048576 bytes'),
            (bundle('a:b', good), 'must not have ":"'),
            (bundle('a', good, NAME) | {'metadata': {'name': 'a'}}, 'must be named with prefix example.com:pods:'),
        ],
    )
    weak = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(small, hashes.SHA256()).public_bytes(Encoding.DER)
    forged = base64.b64decode(request()['spec']['stubPKCS10Request'])[:-40] + bytes(40)
    await refuses(
        api,
        ASKED,
        [
            (request(signerName='pods'), 'fully qualified domain and path'),
            (request(podUID=''), 'spec.podUID'),
            (request(signerName='kubernetes.io/a', maxExpirationSeconds=86401), 'in the range [3600, 86400]'),
            (request(unverifiedUserAnnotations={'a': 'b'}), 'domain-prefixed'),
            (request(stubPKCS10Request='AAAA'), 'valid PKCS#10'),
            (request(stubPKCS10Request='AAAA' * 3414), 'may not be more than 10240 bytes'),
            (request(stubPKCS10Request=base64.b64encode(weak).decode()), 'must use curve'),
            (request(stubPKCS10Request=base64.b64encode(forged).decode()), 'invalid signature'),
        ],
    )
    await refuses(
        api,
        f'{CORE}/pods',
        [
            (pod(trusted()), 'either name or signerName'),
            (pod(trusted(name='a', signerName=NAME)), 'only one of name and signerName'),
            (pod(trusted(name='a', labelSelector={})), 'labelSelector must be unset'),
            (pod(trusted('../a', name='a')), "must not contain '..'"),
            (pod(own(keyPath='/a')), 'must be a relative path'),
            (pod(own(keyType='RSA1024')), 'Unsupported value'),
            (pod(own(credentialBundlePath='')), 'specify at least one of'),
            (pod(own(), trusted('own.pem', name='a')), 'conflicting duplicate paths'),
        ],
    )


async def test_a_request_is_answered_once_and_with_a_certificate_that_fits_it(api: Any) -> None:
    asked = (await api.post(ASKED, request())).json
    key = pem(new_key()).decode()
    good = issued(asked)
    denied = [good['conditions'][0] | {'type': 'Denied'}]
    for status, why in [
        (issued(request()), 'not issued to the requested public key'),
        (issued(asked, maxExpirationSeconds=86401), 'must be <= spec.maxExpirationSeconds'),
        (issued(asked, maxExpirationSeconds=3599), 'must be >= 1 hour'),
        (issued(asked, timedelta(minutes=6)), 'within 5 minutes'),
        (good | {'notAfter': good['notBefore']}, 'NotAfter time encoded'),
        (good | {'beginRefreshAt': good['notAfter']}, 'at least 10 minutes before'),
        (good | {'certificateChain': good['certificateChain'] + key}, 'entirely of CERTIFICATE'),
        (good | {'conditions': good['conditions'] + denied}, 'at most one condition'),
        (good | {'conditions': denied}, 'must be empty when denying'),
        (good | {'conditions': []}, 'immutable unless transitioning'),
        (good, '"Issued"'),
        ({'conditions': denied}, 'immutable after'),
    ]:
        answer = await api.patch(f'{ASKED}/r/status', {'status': status})
        assert answer.status == (200 if status is good else 422), answer.text
        assert why in answer.text, answer.text
        assert 'PRIVATE' not in answer.text
    assert (await api.patch(f'{ASKED}/r', {'spec': {'podName': 'other'}})).status == 422
    (row,) = (await api.get(f'{ASKED}?fieldSelector=spec.nodeName=branch', headers=TABLE)).json['rows']
    assert row['cells'][:6] == ['r', 'teller', 'default', 'branch', NAME, 'Issued']


async def test_only_those_who_may_attest_or_sign_speak_for_a_signer(world: Any, api: Any) -> None:
    user = await world.user('u')
    asked = (await api.post(ASKED, request())).json

    async def answers() -> list[int]:
        return [
            (await user.post(f'{TRUST_BUNDLES.path()}?dryRun=All', bundle('a', anchor('a')))).status,
            (await user.post(TRUST_BUNDLES.path(), bundle('a', anchor('a'), NAME))).status,
            (await user.patch(f'{ASKED}/r/status', {'status': issued(asked)})).status,
        ]

    await allow(
        api, 'a', ('create', TRUST_BUNDLES.plural, []), ('patch', '*/status', []), ('*', 'signers', ['other.io/*'])
    )
    assert await answers() == [201, 403, 422]
    await allow(api, 'b', ('attest', 'signers', [NAME]), ('sign', 'signers', ['example.com/*']))
    assert await answers() == [201, 201, 200]
    assert (await api.get(TRUST_BUNDLES.path(), headers=TABLE)).json['rows'][0]['cells'] == ['example.com:pods:a', NAME]


async def test_a_node_asks_only_for_what_its_own_pods_mount(world: Any, api: Any) -> None:
    node, other = [await world.user(f'system:node:{name}', 'system:nodes') for name in 'no']
    made = {
        'node': await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}}),
        'serviceAccount': await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'a'}}),
        'pod': await api.post(f'{CORE}/pods', pod(own(), nodeName='n', serviceAccountName='a')),
    }
    spec = {f'{what}{end}': m.json['metadata'][end.lower()] for what, m in made.items() for end in ('Name', 'UID')}
    uid = (await api.post('/api/v1/nodes', {'metadata': {'name': 'o'}})).json['metadata']['uid']
    await refuses(
        other,
        ASKED,
        [
            (request(**spec), 'not the requesting node'),
            (request(**spec | {'nodeName': 'o', 'nodeUID': uid}), 'is not running on node "o"'),
        ],
    )
    await refuses(
        node,
        ASKED,
        [
            *((request(**spec | {f'{what}UID': 'x'}), 'with the UID "x"') for what in made),
            (request(**spec | {'serviceAccountName': 'b'}), 'does not run as the service account'),
            (request(**spec, signerName='example.com/other'), 'does not mount'),
        ],
    )
    asked = (await node.post(ASKED, request(**spec))).json
    await api.get(ASKED)
    assert [(await who.get(f'{ASKED}/r')).status for who in (node, other)] == [200, 403]
    assert (await node.patch(f'{ASKED}/r/status', {'status': issued(asked)})).status == 403
    assert (await other.get(ASKED)).status == 403


async def test_an_earlier_release_has_neither_kind_and_drops_the_sources(serve: Any) -> None:
    async with serve(kubernetes_version='1.36') as world:
        api = await world.user('admin', 'system:masters')
        assert [(await api.get(path)).status for path in (TRUST_BUNDLES.path(), ASKED)] == [404, 404]
        made = await api.post(f'{CORE}/pods', pod(own(), trusted(name='a')))
        assert made.json['spec']['volumes'][0]['projected']['sources'] == [{}, {}]
