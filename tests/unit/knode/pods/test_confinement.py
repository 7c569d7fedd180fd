"""What the node refuses by the level of a pod's namespace and by `--machine-programs`."""

import contextlib
import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from kclient.errors import ClientError
from kcore.contracts.programs import HELLO
from knode.images.catalogue import program, stand_in
from knode.images.registry.hosted import Hosted
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.images.store import ImageStore
from knode.node.errors import ContainerConfigError, ImageError, RunError, SecurityLevelUnknown
from knode.node.linux.userns import UserIdMode
from knode.pods.checkpoint import Checkpoint
from knode.pods.confinement import Confinement
from knode.pods.paths import PodPaths
from knode.pods.state import PodState
from knode.runtime.driver import Capabilities, Handle
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause
from tests.support.paths import ROOT

ISOLATING = Capabilities(change_user=True, isolates_fs=True, isolates_pids=True, isolates_network=True)
STATIC = {'annotations': {'kubernetes.io/config.source': 'file'}}


@pytest.fixture
def node(env, tmp_path):
    async def make(
        level, *, saved='', can=ISOLATING, own_network=True, programs='allow', meta=None, trust=False, **more
    ):
        """Build a `Confinement`. level: the namespace's; None if the API does not answer.

        more: the pod's `spec`, the capabilities of the `default` driver if the pod has another, and the settings of
        stand-ins, `files` and `writes`.
        """

        async def read(*_):
            if level is None:
                raise ClientError('no server answers')
            return level or 'privileged'

        driver = SimpleNamespace(capabilities=can)
        hosts = Hosts(insecure=frozenset({'localhost:5000'}))
        place = ImageSettings(tmp_path, 'node', 'amd64', hosts, tmp_path, hosted=Hosted(env.disk, tmp_path, 6455))
        host = SimpleNamespace(
            env=env,
            default_driver=SimpleNamespace(capabilities=more.get('default', can)),
            objects=SimpleNamespace(pod_security_level=read),
            machine_programs=programs,
            machine_programs_remedy='ask the owner',
            stand_in_files=more.get('files', 'machine'),
            stand_in_writes=more.get('writes', 'layer'),
            trust_traced_pods=trust,
            images=ImageStore(env, tmp_path, registry=RegistryImages(env, place)),
        )
        pod = {'metadata': {'name': 'p', 'namespace': 'team', 'uid': 'u', **(meta or {})}, 'spec': more.get('spec', {})}
        handle = Handle('process', 'u', '', 1, 1, own_network=own_network)
        state = PodState(Checkpoint(pod, handle=handle, level=saved), PodPaths(tmp_path), driver, pod)
        confinement = Confinement(host, state)
        await confinement.read_pod_security_level()
        return confinement

    return make


async def test_without_the_api_the_saved_security_level_holds_and_an_unknown_one_blocks(node):
    (await node(None, saved='privileged')).check('host:/bin/sh')
    (await node('', saved='restricted')).check('host:/bin/sh')
    for confinement in (await node(None, saved='baseline'), await node('baseline', saved='privileged')):
        with pytest.raises(ContainerConfigError, match='level "baseline" of namespace "team" forbids'):
            confinement.check('host:/bin/sh')
    unknown = await node(None)
    unknown.check('app:1')
    for attempt in (
        lambda: unknown.check('venv:/r.txt'),
        lambda: unknown.image(stand_in('busybox')),
        lambda: unknown.pull_rights({'image': '127.0.0.1:8080/app'}),
    ):
        with pytest.raises(SecurityLevelUnknown, match='has not read the Pod Security level'):
            attempt()


async def test_a_confined_pod_never_shares_what_the_node_cannot_isolate(node):
    with pytest.raises(ContainerConfigError, match=r"machine's network.*kubeling\.dev/network=own"):
        (await node('baseline', own_network=False)).check('app:1')
    with pytest.raises(ContainerConfigError, match=r"machine's processes.*kctl cluster status"):
        (await node('baseline', can=replace(ISOLATING, isolates_pids=False))).check('app:1')
    with pytest.raises(RunError, match="machine's files"):
        (await node('baseline', can=replace(ISOLATING, isolates_fs=False))).image(stand_in('busybox'))
    simulated = await node('restricted', can=Capabilities(simulated=True), own_network=False)
    simulated.check('busybox')
    assert not simulated.image(stand_in('busybox')).layers


async def test_a_node_that_refuses_machine_programs_runs_only_those_of_static_pods(node):
    refusing = await node('', programs='refuse', meta={**STATIC, 'resourceVersion': '7'})
    with pytest.raises(
        ContainerConfigError, match=r'this node runs no programs of the machine.*to allow them, ask the owner'
    ):
        refusing.check('host:/bin/sh')
    refusing.check(HELLO)
    assert refusing.image(program(HELLO)).layers
    assert refusing.image(stand_in('busybox')).layers
    static = await node('restricted', programs='refuse', meta=STATIC)
    static.check('host:/bin/sh')
    assert not static.image(stand_in('busybox')).layers


@pytest.mark.parametrize('can', [ISOLATING, Capabilities(ids=UserIdMode.TRACED)], ids=['namespaces', 'tracing'])
@pytest.mark.parametrize(('level', 'meta'), [('', None), (None, None), ('', STATIC)])
async def test_a_stand_in_is_confined_unless_the_owner_asks_for_the_machines_files(node, can, level, meta):
    usual = await node(level, can=can, meta=meta, files='own')
    assert usual.image(stand_in('alpine')).layers
    if level is not None:
        assert not usual.image(program('host:/bin/sh')).layers
        for asked in ({'files': 'machine'}, {'files': 'own', 'writes': 'machine'}):
            assert not (await node(level, can=can, meta=meta, **asked)).image(stand_in('alpine')).layers


async def test_a_stand_in_that_cannot_be_confined_starts_only_on_request(node):
    with pytest.raises(RunError, match=r'no mount namespaces.*--stand-in-files machine'):
        (await node('', can=Capabilities(), files='own')).image(stand_in('alpine'))
    assert not (await node('', can=Capabilities(), files='machine')).image(stand_in('alpine')).layers


@pytest.mark.parametrize('can', [ISOLATING, Capabilities(ids=UserIdMode.TRACED)], ids=['namespaces', 'tracing'])
async def test_only_the_exact_name_of_the_example_is_exempt_and_it_sees_no_file_of_the_owner(node, can, tmp_path):
    refusing = await node('', can=can, programs='refuse', writes='machine')
    for reference in (f'{HELLO}:1', HELLO.replace('main', 'os'), 'py://knode.standins.hello:main', 'venv:/r.txt'):
        with pytest.raises(ContainerConfigError, match='runs no programs of the machine'):
            refusing.check(reference)
    image = refusing.image(program(HELLO))
    assert image.layers == (str(tmp_path / 'stand-in'),)
    assert not [path for path in image.borrowed for own in (Path.home(), ROOT) if own.is_relative_to(path)]


@pytest.mark.parametrize(
    ('image', 'remedy'),
    [
        (program(HELLO), 'ask the owner'),
        (stand_in('alpine'), 'start the cluster with --stand-in-files machine, and ask the owner'),
    ],
)
async def test_without_a_sandbox_a_refusing_node_runs_nothing_and_says_how_to_allow_it(node, image, remedy):
    with pytest.raises(RunError, match=f'To allow that, {remedy}$'):
        (await node('', can=Capabilities(), programs='refuse')).image(image)


async def test_a_pull_gets_no_more_rights_than_its_container(node):
    confined = await node('baseline')
    free = await node('')
    for image in ('localhost:5000/app', 'localhost:6455/app', 'registry.localhost:6455/app', 'localhost.test/app'):
        confined.pull_rights({'image': image})
    free.pull_rights({'image': '127.0.0.1:8080/app'})
    for host in ('127.0.0.1:8080', 'registry.localhost:8080', 'a.B.LocalHost'):
        with pytest.raises(ImageError, match='--insecure-registries'):
            confined.pull_rights({'image': f'{host}/app'})
    only_chown = {'capabilities': {'drop': ['ALL'], 'add': ['CHOWN']}}
    assert free.pull_rights({'image': 'venv:/r.txt', 'securityContext': only_chown}) == (0,)
    with pytest.raises(ImageError, match='pip would run as root'):
        free.pull_rights({'image': 'venv:/r.txt', 'securityContext': {'runAsUser': os.geteuid() + 1}})


async def test_trust_in_traced_pods_must_be_asked_for_and_changes_nothing_on_other_nodes(node):
    traced = Capabilities(ids=UserIdMode.TRACED)
    with pytest.raises(ContainerConfigError, match='KNODE_TRUST_TRACED_PODS=true'):
        (await node('restricted', can=traced)).check('app:1')
    (await node('restricted', can=traced, trust=True)).check('app:1')
    with pytest.raises(ContainerConfigError, match='level "restricted"'):
        (await node('restricted', trust=True)).check('host:/bin/sh')


@pytest.mark.parametrize(
    ('can', 'spec', 'own_network', 'words'),
    [
        (ISOLATING, {}, True, ''),
        (ISOLATING, {'hostNetwork': True}, False, ''),
        (replace(ISOLATING, isolates_network=False), {}, False, "machine's network.*kctl cluster status"),
        (replace(ISOLATING, isolates_pids=False), {'hostPID': True}, True, ''),
        (Capabilities(simulated=True), {}, False, ''),
    ],
)
async def test_a_confined_pod_may_share_what_admission_has_seen_or_what_its_driver_only_simulates(
    node, *, can, spec, own_network, words
):
    confinement = await node('baseline', can=can, default=ISOLATING, own_network=own_network, spec=spec)
    with pytest.raises(ContainerConfigError, match=words) if words else contextlib.nullcontext():
        confinement.check('app:1')


async def test_an_image_with_layers_of_its_own_runs_as_it_is(node):
    image = replace(program(HELLO), id='sha256:app', reference='app:1', layers=('/layer',))
    assert (await node('restricted')).image(image) == image


async def test_a_node_that_refuses_machine_programs_confines_a_stand_in_without_knowing_the_level(node):
    assert (await node(None, programs='refuse')).image(stand_in('busybox')).layers


@pytest.mark.parametrize(('level', 'has_remedy'), [('', True), ('baseline', False)])
async def test_a_node_that_runs_no_images_offers_the_machines_files_only_to_a_pod_that_may_have_them(
    node, level, has_remedy
):
    confinement = await node(level, files='own')
    confinement._host.images.registry.refusal = ImageRefusal(RefusalCause.NO_OVERLAY, 'the reason')
    with pytest.raises(RunError, match="would see the machine's files") as refused:
        confinement.image(stand_in('busybox'))
    assert ('--stand-in-files machine' in str(refused.value)) == has_remedy
