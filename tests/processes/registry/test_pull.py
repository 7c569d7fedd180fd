"""Pulling: what is asked of a registry, how often, and what happens when it misbehaves."""

import asyncio
import json
import os
import time
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from multidict import CIMultiDict
from yarl import URL

from kcore.env import Env
from knode.images.registry.client import RegistrySession, Repository
from knode.images.registry.hosts import Endpoint, Hosts
from knode.images.registry.keyring import Keyring, Login
from knode.images.registry.progress import Progress
from knode.images.registry.tokens import basic
from knode.node.errors import ImageError, RegistryRefused, RegistryUnreachable
from tests.support.registry.content import DOCKER_MANIFEST, Entry, digest_of, tar
from tests.support.registry.node import Node
from tests.support.registry.server import RegistryServer

pytestmark = pytest.mark.needs('userns')

FILES = [Entry('a', b'one')], [Entry('b', os.urandom(200_000))]


def ring(registry, user='u', password='p'):
    return Keyring(((registry.address, Login(user, password)),))


@pytest.mark.parametrize('packing', ['gzip', 'zstd', ''])
async def test_an_image_is_pulled_once_and_its_layers_are_shared(node, served, packing):
    served.content.image('app', '1', FILES, packing=packing, config={'Cmd': ['x'], 'Env': ['A=b=c'], 'User': '7'})
    served.content.image('app', '2', [*FILES, [Entry('c', b'three')]], packing=packing)
    progress = Progress()
    image = await node.pull(f'{served.address}/app:1', progress=progress)
    assert {n: Path(f).read_bytes() for n, f in node.files(image).items()} == {'a': b'one', 'b': FILES[1][0].data}
    assert (image.config.cmd, dict(image.config.env), image.config.user) == (('x',), {'A': 'b=c'}, '7')
    assert progress.done == progress.total > 200_000
    before = len(served.asked('blobs'))
    assert await node.pull(f'{served.address}/app:1') == image
    await node.pull(f'{served.address}/app:2')
    assert len(served.asked('blobs')) == before + 2, 'the configuration and the layer that are new'
    assert not list((node.store.root / 'blobs').iterdir())


async def test_docker_manifests_and_pinned_digests_work(node, served):
    image = served.content.image('app', '1', FILES, media_type=DOCKER_MANIFEST)
    pulled = await node.pull(f'{served.address}/app@{image["digest"]}')
    assert pulled.digests == (f'{served.address}/app@{image["digest"]}',)
    assert pulled.tags == ()


async def test_the_image_of_this_platform_is_chosen_from_an_index(node, served):
    here = served.content.image('app', '', FILES)
    there = served.content.image('app', '', FILES[:1], architecture='arm64')
    platforms = {'linux/arm64/v8': there, 'linux/amd64/v3': there, 'linux/amd64': here, 'unknown/unknown': there}
    index = served.content.index('app', '1', platforms)
    pulled = await node.pull(f'{served.address}/app:1')
    assert len(pulled.chain) == 2
    assert pulled.digests == (f'{served.address}/app@{index["digest"]}',)


@pytest.mark.parametrize('entry', ['linux/amd64', 'Linux/x86_64', 'linux/386', None])
async def test_the_processor_in_an_images_configuration_does_not_count(node, served, entry):
    image = served.content.image('app', '1', FILES[:1], architecture='arm64')
    if entry:
        served.content.index('app', '1', {'linux/s390x': {'digest': digest_of(b''), 'size': 0}, entry: image})
    assert list(node.files(await node.pull(f'{served.address}/app:1'))) == ['a']


@pytest.mark.parametrize('labelled', [True, False])
async def test_an_index_for_other_platforms_alone_is_refused_in_known_words(node, served, labelled):
    there = served.content.image('app', '', FILES, architecture='arm64')
    served.content.index('app', '1', {'linux/arm64' if labelled else '/': there})
    with pytest.raises(ImageError) as e:
        await node.pull(f'{served.address}/app:1')
    name = f'{served.address}/app:1'
    assert str(e.value) == (
        f'failed to pull and unpack image "{name}": no match for platform in manifest: not found '
        '(this node is linux/amd64, the image is for linux/arm64)'
    )


async def test_a_download_that_breaks_off_goes_on_where_it_was(node, served):
    served.content.image('app', '1', FILES, packing='')
    served.manners.cut_after = 150_000
    await node.pull(f'{served.address}/app:1')
    [start] = [headers['Range'] for _, headers in served.requests if 'Range' in headers]
    assert 0 < int(start.removeprefix('bytes=').removesuffix('-')) <= 150_000


async def test_an_interrupted_pull_goes_on_in_the_next_agent(tmp_path, served):
    served.content.image('app', '1', FILES, packing='')
    blob = next(d for d, data in served.content.blobs.items() if len(data) > 200_000)
    async with Node(tmp_path) as node:
        await node.pull(f'{served.address}/app:1')
        chain = node.records.all()[0].chain[1]
        await node.store.remove([node.store.path(chain).parent])
        node.store.blob(chain, blob).write_bytes(served.content.blobs[blob][:1000])
    async with Node(tmp_path) as node:
        progress = Progress()
        await node.pull(f'{served.address}/app:1', progress=progress)
    assert [h['Range'] for _, h in served.requests if 'Range' in h] == ['bytes=1000-']
    assert progress.done == progress.total


@pytest.mark.parametrize('kind', ['basic', 'token'])
async def test_a_private_registry_wants_the_right_password(node, served, kind):
    served.content.image('app', '1', FILES)
    served.manners.auth = kind
    served.manners.login = ('u', 'p')
    for wrong in (None, ring(served, password='wrong')):
        with pytest.raises(RegistryRefused, match=r'authorization|authentication|wrong password'):
            await node.pull(f'{served.address}/app:1', wrong)
    both = ring(served, password='old') + ring(served)
    assert await node.pull(f'{served.address}/app:1', both)


async def test_public_images_of_a_registry_with_tokens_need_no_login(node, served):
    served.content.image('app', '1', FILES)
    served.manners.auth = 'token'
    await node.pull(f'{served.address}/app:1')
    assert len([path for path, _ in served.requests if path.startswith('/token')]) == 1


async def test_a_redirect_to_another_blob_host_does_not_leak_the_token(node, served):
    served.content.image('app', '1', FILES)
    with RegistryServer(served.content) as storage:
        served.manners.auth = 'token'
        served.manners.blobs_elsewhere = f'http://{storage.address}'
        await node.pull(f'{served.address}/app:1')
    assert len(storage.asked('blobs')) == 3
    assert not [headers for _, headers in storage.requests if 'Authorization' in headers]


@pytest.mark.parametrize(('auth', 'login'), [('token', ('', '')), ('token', ('v', 'q')), ('basic', ('v', 'q'))])
async def test_a_registry_that_redirects_to_another_one_keeps_its_login_to_itself(node, served, auth, login):
    served.manners.auth = 'token'
    served.manners.login = ('u', 'p')
    with RegistryServer() as other:
        other.content.image('app', '1', FILES)
        served.manners.moved_to = f'http://{other.address}'
        other.manners.auth = auth
        other.manners.login = login
        own = ring(other, *login) if any(login) else Keyring()
        assert len((await node.pull(f'{served.address}/app:1', ring(served) + own)).chain) == 2
    assert basic(Login('u', 'p')) not in {headers.get('Authorization') for _, headers in other.requests}


@pytest.mark.parametrize(
    ('insecure', 'why'),
    [((), 'which is an address of the node'), (('127.0.0.1:1',), 'wants the login sent to .*, which is not HTTPS')],
)
async def test_a_login_is_not_sent_without_tls_or_to_the_nodes_own_ports(insecure, why):
    challenge = CIMultiDict({'WWW-Authenticate': 'Bearer realm="http://127.0.0.1:1/token"'})
    http = SimpleNamespace(request=AsyncMock(return_value=Mock(status=401, headers=challenge)))
    web = RegistrySession(Env.real(), Hosts.of({}, insecure), http)
    endpoint = Endpoint(URL('https://r.test'), 'r.test')
    with pytest.raises(RegistryRefused, match=why):
        await Repository(web, endpoint, 'app', Login('u', 'p'), Keyring()).request('GET', 'manifests/1', {})
    assert http.request.await_count == 1


async def test_an_insecure_network_does_not_let_a_registry_lead_to_the_nodes_own_ports():
    moved = Mock(status=302, headers={'Location': 'http://127.0.0.1:1/'})
    http = SimpleNamespace(request=AsyncMock(return_value=moved))
    hosts = Hosts(is_in_networks={'127.0.0.1': True})
    repository = Repository(
        RegistrySession(Env.real(), hosts, http), Endpoint.of('r.test', 'https'), 'app', None, Keyring()
    )
    with pytest.raises(RegistryRefused, match='which is an address of the node'):
        await repository.request('GET', 'manifests/1', {})


@pytest.mark.parametrize(
    ('status', 'header', 'value'),
    [(401, 'WWW-Authenticate', 'Bearer realm="ftp://r.test/token"'), (302, 'Location', 'http://[')],
)
async def test_an_answer_that_leads_nowhere_is_released(status, header, value):
    answer = Mock(status=status, headers=CIMultiDict({header: value}))
    web = RegistrySession(Env.real(), Hosts(), SimpleNamespace(request=AsyncMock(return_value=answer)))
    repository = Repository(web, Endpoint.of('r.test', 'https'), 'app', None, Keyring())
    with pytest.raises(RegistryRefused):
        await repository.request('GET', 'manifests/1', {})
    answer.release.assert_called_once()


async def test_a_busy_registry_is_retried_after_its_retry_after_time(node, served):
    served.content.image('app', '1', FILES)
    served.manners.answers = [(429, {'Retry-After': '1'}), (503, {})]
    began = time.monotonic()
    await node.pull(f'{served.address}/app:1')
    assert time.monotonic() - began >= 1
    assert served.asked('manifests') == ['1', '1', '1']


async def test_a_request_whose_connection_is_cut_is_repeated(node, served):
    served.content.image('app', '1', FILES[:1])
    served.manners.answers = [(0, {})] * 3
    assert list(node.files(await node.pull(f'{served.address}/app:1'))) == ['a']


async def test_a_token_service_gets_each_scope_and_may_redirect_without_passing_the_login_on(node, served):
    served.content.image('app', '1', FILES[:1])
    with RegistryServer() as other:
        challenge = f'Bearer realm="http://{served.address}/token",scope="repository:a:pull repository:b:pull"'
        moved = {'Location': f'http://{other.address}/token?scope=a'}
        served.manners.auth = 'token'
        served.manners.answers = [(401, {'WWW-Authenticate': challenge}), (302, moved)]
        await node.pull(f'{served.address}/app:1', ring(served))
    (path, asked) = served.requests[1]
    [(_, followed)] = other.requests
    assert URL(path).query.getall('scope') == ['repository:a:pull', 'repository:b:pull']
    assert 'Authorization' in asked
    assert 'Authorization' not in followed


async def test_a_layer_that_a_mirror_lacks_comes_from_the_registry(tmp_path, served):
    progress = Progress()
    with RegistryServer() as mirror:
        for registry in (served, mirror):
            registry.content.image('app', '1', FILES, packing='')
        del mirror.content.blobs[digest_of(tar(FILES[1]))]
        async with Node(tmp_path, hosts=Hosts.of({served.address: f'http://{mirror.address}'}, [])) as node:
            assert sorted(node.files(await node.pull(f'{served.address}/app:1', progress=progress))) == ['a', 'b']
    assert (progress.done, progress.unpacked) == (progress.total, progress.layers)


async def test_a_long_retry_after_is_left_to_the_back_off_of_the_pod(node, served):
    served.manners.answers = [(429, {'Retry-After': '3600'})]
    with pytest.raises(RegistryRefused, match='429 Too Many Requests: busy: not now') as e:
        await node.pull(f'{served.address}/app:1')
    assert e.value.retry_after_s == 3600
    assert len(served.requests) == 1


async def test_an_image_that_the_registry_lacks_is_reported_as_not_found(node, served):
    with pytest.raises(RegistryRefused) as e:
        await node.pull(f'{served.address}/none:1')
    name = f'{served.address}/none:1'
    assert str(e.value) == (
        f'failed to pull and unpack image "{name}": failed to resolve reference "{name}": {name}: '
        'not found (manifest_unknown: manifest unknown)'
    )


async def test_an_unreachable_registry_is_distinguished_from_one_that_refuses(node):
    with pytest.raises(RegistryUnreachable, match=r'Get "http://127\.0\.0\.1:9/v2/app/manifests/1"'):
        await node.pull('127.0.0.1:9/app:1')


async def test_a_mirror_is_asked_first_and_the_registry_only_if_the_mirror_fails(tmp_path, served):
    image = served.content.image('proxy/library/app', '1', FILES)
    async with Node(
        tmp_path, hosts=Hosts.of({'docker.io': f'http://127.0.0.1:9 http://{served.address}/proxy'}, [])
    ) as node:
        pulled = await node.pull('app:1')
    assert pulled.digests == (f'docker.io/library/app@{image["digest"]}',)
    assert served.requests[0][0] == '/v2/proxy/library/app/manifests/1?ns=docker.io'


@pytest.mark.parametrize(
    ('change', 'why'),
    [
        (lambda m: m['layers'][0].update(digest=digest_of(b''), size=1), 'the downloaded blob is'),
        (lambda m: m['layers'][0].update(digest=digest_of(b'')), 'ends after 1 of'),
        (lambda m: m['layers'][0].update(size=10), 'larger than the 10 bytes'),
        (lambda m: m['layers'][0].update(digest='md5:1'), 'without a sha256 digest'),
        (lambda m: m['layers'][0].update(size=-1), 'without a size'),
        (lambda m: m['layers'].pop(), 'different numbers of layers'),
        (lambda m: m.update(layers=m['layers'] * 64), '128 layers; a container needs 1 to 127'),
        (lambda m: m.update(layers=[]), 'has 0 layers'),
        (lambda m: m['layers'][0].update(size=1 << 60), 'no space left on device: 1152921504606846976 bytes'),
        (lambda m: m.update(schemaVersion=1), 'schema 1'),
        (lambda m: m.pop('layers'), 'not a container image'),
    ],
)
async def test_an_invalid_manifest_is_refused(node, served, change, why):
    served.content.image('app', '1', FILES)
    served.content.blobs[digest_of(b'')] = b'x'
    media_type, text = served.content.manifests['app', '1']
    manifest = json.loads(text)
    change(manifest)
    served.content.manifests['app', '1'] = media_type, json.dumps(manifest).encode()
    with pytest.raises(ImageError, match=why):
        await node.pull(f'{served.address}/app:1')
    assert node.records.all() == ()


async def test_a_manifest_under_a_wrong_digest_is_refused(node, served):
    image = served.content.image('app', '1', FILES)
    served.content.manifests['app', image['digest']] = served.content.manifests['app', '1'][0], b'{}'
    with pytest.raises(ImageError, match='the manifest is sha256:44136fa'):
        await node.pull(f'{served.address}/app@{image["digest"]}')


async def test_two_nodes_that_pull_at_once_download_once(tmp_path, served):
    served.content.image('app', '1', FILES)
    async with Node(tmp_path, name='a') as a, Node(tmp_path, name='b') as b:
        images = await asyncio.gather(*(n.pull(f'{served.address}/app:1') for n in (a, b)))
        assert images[0] == images[1]
        assert len(served.asked('blobs')) == 2 + 2, 'a configuration each, and two layers'
        assert b.records.chains_in_use() == set(images[0].chain)
