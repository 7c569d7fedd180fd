"""Image pulls and their events, in virtual time, against a scripted registry."""

import asyncio
import base64
import json

import pytest

from kcore.contracts.programs import STAND_INS_ANNOTATION
from kcore.features.gates import gates_of
from knode.images.catalogue import Image
from knode.images.store import OFFER
from knode.node.errors import RegistryRefused, RegistryUnreachable
from tests.support.knode.gaps import assert_reported
from tests.support.rig import VirtualNode

ABOUT_IMAGES = ('Pulling', 'Pulled', 'Failed', 'BackOff', 'ImageStandIn')
PRESENT = 'already present on machine and can be accessed by the pod'


class FakeRegistry:
    """A registry whose pulls each take a fixed time. answers: their outcomes in order; after those, all succeed."""

    refusal = ''

    def __init__(self, took_s=5.0, *answers):
        self.took_s = took_s
        self.answers = list(answers)
        self.out_of_reach = ''
        self.here = {}
        self.pulls = []
        self.rings = []

    def find(self, reference):
        return self.here.get(str(reference))

    async def verify(self, reference):
        return ''

    def is_incomplete(self, reference):
        return False

    def is_own(self, reference):
        return self.hosted(reference) is not None

    def hosted(self, reference):
        return None

    async def why_not(self, reference):
        return self.out_of_reach

    async def pull(self, reference, keyring, progress):
        self.pulls.append(str(reference))
        self.rings.append(keyring)
        progress.unused_logins += keyring.skipped
        progress.total = 100_000_000
        progress.layers = 4
        for _ in range(10):
            await asyncio.sleep(self.took_s / 10)
            progress.add(10_000_000)
        if self.answers and (answer := self.answers.pop(0)):
            raise answer
        marks = tuple(mark for login in keyring.logins(reference.name) for mark in login.marks)
        self.here[str(reference)] = Image(
            str(reference), f'{reference.name}@sha256:1', ('x',), size_bytes=7, logins=marks
        )
        return self.here[str(reference)]


@pytest.fixture
def make_node(tmp_path):
    def make(registry, *sources, at_once=1):
        return VirtualNode(tmp_path, registry=registry, sources=sources or ('registry', 'catalogue'), at_once=at_once)

    return make


def pod(image='app:1', **more):
    return {'containers': [{'name': 'c', 'image': image, 'imagePullPolicy': 'IfNotPresent', **more}]}


def said(node, name='p', *reasons):
    return [
        text for *_, text in node.heard(name, *(reasons or ('Pulling', 'Pulled', 'Failed', 'BackOff', 'ImageStandIn')))
    ]


def waiting(node, name='p'):
    return node.status(name)['containerStatuses'][0]['state'].get('waiting', {})


def test_an_image_is_pulled_once_for_all_pods_that_want_it_at_the_same_time(make_node):
    registry = FakeRegistry()
    node = make_node(registry)

    async def script():
        for name in 'pqr':
            node.create(name, **pod())
        await asyncio.sleep(10)
        node.create('later', **pod())
        await asyncio.sleep(1)

    node.run(script)
    took = 'Successfully pulled image "app:1" in 5s (5s including waiting). Image size: 7 bytes.'
    assert said(node, 'r') == ['Pulling image "app:1"', took]
    assert said(node, 'later') == [f'Container image "app:1" {PRESENT}']
    assert registry.pulls == ['docker.io/library/app:1']
    assert node.status('p')['containerStatuses'][0]['imageID'] == 'docker.io/library/app@sha256:1'


@pytest.mark.parametrize(('at_once', 'waited'), [(1, '10s'), (2, '5s'), (0, '5s')])
def test_other_images_wait_for_their_turn_unless_pulls_may_run_side_by_side(make_node, at_once, waited):
    node = make_node(FakeRegistry(), at_once=at_once)

    async def script():
        node.create('p', **pod('a:1'))
        node.create('q', **pod('b:1'))
        await asyncio.sleep(30)

    node.run(script)
    assert f' in 5s ({waited} including waiting).' in said(node, 'q', 'Pulled')[0]


def test_pull_policy_always_asks_the_registry_again_and_never_does_not(make_node):
    registry = FakeRegistry()
    node = make_node(registry)

    async def script():
        node.create('p', **pod(imagePullPolicy='Never'))
        node.create('q', **pod(imagePullPolicy='Always'))
        await asyncio.sleep(6)
        node.create('r', **pod(imagePullPolicy='Always'))
        await asyncio.sleep(6)

    node.run(script)
    assert len(registry.pulls) == 2
    assert [reason for _, reason, _ in node.heard('p', 'ErrImageNeverPull')][:1] == ['ErrImageNeverPull']


def test_a_long_pull_reports_its_progress(make_node):
    node = make_node(FakeRegistry(100.0))
    seen = []

    async def script():
        node.create('p', **pod())
        await asyncio.sleep(45)
        seen.append(waiting(node))
        await asyncio.sleep(60)

    node.run(script)
    assert said(node, 'p', 'Pulling') == [
        'Pulling image "app:1"',
        *(f'Pulling image "app:1": {mb} of 100 MB, 0 of 4 layers unpacked' for mb in (10, 20, 40, 80)),
    ]
    assert seen == [{'reason': 'ContainerCreating', 'message': said(node, 'p', 'Pulling')[3]}]


def test_a_refused_pull_backs_off_as_on_a_kubelet_whatever_pause_the_registry_wants(make_node):
    node = make_node(FakeRegistry(1.0, RegistryRefused('no'), RegistryRefused('busy', status=429, retry_after_s=60)))

    async def script():
        node.create('p', **pod('app'))
        await asyncio.sleep(100)

    node.run(script)
    back_off = ['Back-off pulling image "app"', 'Error: ImagePullBackOff']
    assert said(node)[:12] == [
        'Pulling image "app"',
        'Failed to pull image "app": no',
        'Error: ErrImagePull',
        *back_off,
        'Pulling image "app"',
        'Failed to pull image "app": busy',
        'Error: ErrImagePull',
        *back_off,
        'Pulling image "app"',
        'Successfully pulled image "app" in 1s (1s including waiting). Image size: 7 bytes.',
    ]
    first, second, third = (at for at, *_ in node.heard('p', 'Pulling'))
    assert (round(second - first), round(third - second)) == (11, 21)


@pytest.mark.parametrize('outcome', [None, RegistryRefused('denied', status=401)])
def test_a_login_that_a_pull_goes_without_is_named_in_an_event(make_node, outcome):
    node = make_node(FakeRegistry(1.0, outcome))
    node.objects['secrets/default/s'] = {'metadata': {'name': 's'}, 'type': 'Opaque'}

    async def script():
        node.create('p', imagePullSecrets=[{'name': 's'}], **pod())
        await asyncio.sleep(5)

    node.run(script)
    why = 'the Secret s is skipped: its type is not kubernetes.io/dockerconfigjson'
    assert said(node, 'p', 'LoginNotUsed') == [f'Pulling image "app:1": {why}']


def test_a_stand_in_runs_only_if_the_registry_is_unreachable_and_the_pod_gets_an_event(make_node):
    registry = FakeRegistry()
    node = make_node(registry)
    registry.out_of_reach = 'registry docker.io cannot be reached'

    async def script():
        node.create('p', **pod('nginx:1.27'))
        node.create('q', **pod('mine:1'))
        await asyncio.sleep(20)

    node.run(script)
    assert said(node)[1] == ('This node runs a stand-in for image "nginx:1.27": registry docker.io cannot be reached')
    assert registry.pulls == ['docker.io/library/mine:1'], 'there is nothing that could stand in for it'


@pytest.mark.parametrize('policy', ['IfNotPresent', 'Always'])
@pytest.mark.parametrize('is_strict', [False, True])
def test_a_pod_waits_for_its_image_until_the_node_is_asked_for_stand_ins(tmp_path, policy, is_strict):
    registry = FakeRegistry(1.0, *[RegistryUnreachable('no route')] * 20)
    registry.out_of_reach = 'no route'
    node = VirtualNode(tmp_path, registry=registry, sources=('registry',), refuses_stand_ins=is_strict)

    async def script():
        node.create('p', **pod('python:2.7', imagePullPolicy=policy))
        await asyncio.sleep(100)
        assert waiting(node)['reason'] == 'ImagePullBackOff'
        node.node['metadata']['annotations'] = {STAND_INS_ANNOTATION: 'true'}
        await asyncio.sleep(1)
        assert bool(waiting(node)) == is_strict

    node.run(script)
    offer = '' if is_strict else f'. {OFFER}'
    assert said(node, 'p', 'Failed')[0] == f'Failed to pull image "python:2.7": no route{offer}'


@pytest.mark.parametrize(
    ('image', 'error'), [('mine:1', RegistryUnreachable('no')), ('nginx:typo', RegistryRefused('no', status=404))]
)
def test_no_stand_in_is_offered_for_a_name_that_the_catalogue_or_the_registry_lacks(make_node, image, error):
    node = make_node(FakeRegistry(1.0, error), 'registry')

    async def script():
        node.create('p', **pod(image))
        await asyncio.sleep(5)

    node.run(script)
    assert said(node, 'p', 'Failed')[0] == f'Failed to pull image "{image}": no'


def test_where_the_catalogue_comes_first_only_unknown_names_are_pulled(make_node):
    registry = FakeRegistry()
    node = make_node(registry, 'catalogue', 'registry')

    async def script():
        node.create('p', **pod('nginx'))
        node.create('q', **pod('ghcr.io/me/app'))
        await asyncio.sleep(10)

    node.run(script)
    assert said(node) == [f'Container image "nginx" {PRESENT}']
    assert registry.pulls == ['ghcr.io/me/app:latest']


def test_pull_secrets_are_sent_to_the_registry(make_node):
    registry = FakeRegistry()
    node = make_node(registry)
    config = {'auths': {'ghcr.io': {'username': 'me', 'password': 'p'}}}
    data = {'.dockerconfigjson': base64.b64encode(json.dumps(config).encode()).decode()}
    node.objects['secrets/default/mine'] = {
        'metadata': {'name': 'mine'},
        'type': 'kubernetes.io/dockerconfigjson',
        'data': data,
    }

    async def script():
        node.create('p', **pod('ghcr.io/me/app'), imagePullSecrets=[{'name': 'mine'}, {'name': 'gone'}, {}])
        await asyncio.sleep(10)

    node.run(script)
    assert [login.username for login in registry.rings[0].logins('ghcr.io/me/app')] == ['me']


def test_a_stand_in_that_is_asked_for_counts_as_pulled_at_once(make_node):
    node = make_node(None, 'catalogue')

    async def script():
        node.create('p', **pod('busybox', imagePullPolicy='Always'))
        await asyncio.sleep(5)

    node.run(script)
    text = 'Successfully pulled image "busybox" in 0s (0s including waiting). Image size: 0 bytes.'
    assert said(node, 'p', 'Pulled') == [text]


@pytest.mark.parametrize(('deleted', 'finished'), [('p', True), ('pq', False)])
def test_a_pull_ends_with_the_last_pod_that_waits_for_it(make_node, deleted, finished):
    registry = FakeRegistry(100.0)
    node = make_node(registry)

    async def script():
        for name in 'pq':
            node.create(name, **pod())
        await asyncio.sleep(10)
        for name in deleted:
            node.delete(name)
        await asyncio.sleep(200)

    node.run(script)
    assert len(registry.pulls) == 1
    assert bool(registry.here) == finished


def test_an_image_is_in_use_before_its_container_starts_and_unknown_before_recovery(make_node):
    node = make_node(FakeRegistry())
    assert node.manager.images_in_use() is None

    async def script():
        node.create('p', **pod(envFrom=[{'configMapRef': {'name': 'missing'}}]))
        await asyncio.sleep(10)
        assert waiting(node)['reason'] == 'CreateContainerConfigError'
        assert node.manager.images_in_use() == {'docker.io/library/app@sha256:1'}

    node.run(script)


def mounting(reference, policy='Always', *names):
    containers = [
        {**pod('busybox')['containers'][0], 'name': n, 'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}
        for n in names or 'c'
    ]
    return {
        'containers': containers,
        'volumes': [{'name': 'v', 'image': {'reference': reference, 'pullPolicy': policy}}],
    }


def test_the_image_of_a_volume_is_pulled_once_for_its_pod_is_no_stand_in_and_stays_in_use(make_node):
    registry = FakeRegistry()
    node = make_node(registry, 'catalogue', 'registry')

    async def script():
        node.create('p', {'run-for': '2'}, **mounting('nginx', 'Always', 'a', 'b'))
        await asyncio.sleep(8)
        assert 'docker.io/library/nginx@sha256:1' in node.workers.images_in_use()

    node.run(script)
    assert registry.pulls == ['docker.io/library/nginx:latest']
    assert [round(at) for at, *_ in node.heard('p', 'Started')] == [5, 5, 7, 7]


@pytest.mark.parametrize(
    ('reference', 'policy', 'reason'),
    [
        ('app:1', 'Never', 'ErrImageNeverPull'),
        ('app:1', 'Always', 'ImagePullBackOff'),
        ('venv:/r.txt', 'Always', 'InvalidImageName'),
    ],
)
def test_a_container_waits_for_the_image_of_its_volume(make_node, reference, policy, reason):
    node = make_node(FakeRegistry(1.0, RegistryRefused('not found')), 'catalogue', 'registry')

    async def script():
        node.create('p', **mounting(reference, policy))
        await asyncio.sleep(5)

    node.run(script)
    assert waiting(node)['reason'] == reason


@pytest.mark.parametrize(('release', 'refused'), [('1.34', []), ('1.35', ['none', 'other'])])
def test_an_image_that_a_pods_login_has_pulled_needs_that_login_or_its_secret(tmp_path, release, refused):
    node = VirtualNode(tmp_path, gates=gates_of(release), registry=FakeRegistry(1.0), sources=('registry',))

    def run_with(name, secret, password, policy='Never'):
        config = json.dumps({'docker.io': {'username': 'me', 'password': password}})
        node.objects[f'secrets/default/{secret}'] = {
            'metadata': {'name': secret, 'uid': secret},
            'type': 'kubernetes.io/dockercfg',
            'data': {'.dockercfg': base64.b64encode(config.encode()).decode()},
        }
        node.create(name, {'run-for': '4'}, imagePullSecrets=[{'name': secret}], **pod(imagePullPolicy=policy))

    async def script():
        run_with('first', 'a', 'one', 'IfNotPresent')
        await asyncio.sleep(2)
        run_with('copy', 'b', 'one')
        run_with('rotated', 'a', 'two')
        run_with('other', 'c', 'two')
        node.create('none', **pod(imagePullPolicy='Never'))
        await asyncio.sleep(1)
        node.objects.clear()  # containers that have had the image restart without their Secrets
        await asyncio.sleep(4)

    node.run(script)
    names = ('copy', 'first', 'none', 'other', 'rotated')
    assert [name for name in names if waiting(node, name).get('reason') == 'ErrImageNeverPull'] == refused
    assert node.status('copy')['containerStatuses'][0]['restartCount'] == 1


@pytest.mark.parametrize(
    ('image', 'policy', 'warnings'), [('app', 'Always', 1), ('app', 'Never', 0), ('nginx', 'Always', 0)]
)
def test_a_loaded_image_that_a_kubelet_would_pull_gets_a_warning(make_node, image, policy, warnings):
    registry = FakeRegistry()
    registry.here['docker.io/library/app:latest'] = Image('app', 'app@sha256:1', ('x',))
    node = make_node(registry, 'catalogue')

    async def script():
        node.create('p', **pod(image, imagePullPolicy=policy))
        await asyncio.sleep(5)

    node.run(script)
    assert node.heard('p', 'Started')
    assert len(node.heard('p', 'PullSkipped')) == warnings
    assert_reported(node.gaps, 'under the pull policy Always' if warnings else '')
