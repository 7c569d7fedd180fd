"""Setting up the volumes of a pod: their types, modes, sub-paths and errors."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from knode.images.catalogue import Image
from knode.node.errors import ContainerConfigError, VolumeError
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.steps.names import Names
from knode.pods.steps.step import Container
from knode.pods.steps.volumes import sub_path
from knode.pods.volumes.types.empty_dir import in_memory
from knode.pods.volumes.types.table import TYPES
from knode.runtime.driver import Capabilities, ContainerSpec, ImageRoot
from tests.support.knode.pods.volumes.fixtures import content, mounted
from tests.support.paths import ROOT


@pytest.mark.parametrize(
    ('medium', 'security', 'mode'),
    [
        ('', {}, 0o777),
        ('Memory', {}, 0o1777),
        pytest.param('Memory', {'fsGroup': 2000}, 0o3777, marks=pytest.mark.needs('root')),
    ],
)
async def test_an_empty_directory_is_sticky_if_it_is_in_memory(volumes, make_pod, *, medium, security, mode):
    listed = [{'name': 'v', 'emptyDir': {'medium': medium}}]
    await volumes.set_up(make_pod(volumes=listed, securityContext=security))
    assert volumes.path('v').stat().st_mode & 0o7777 == mode


@pytest.mark.parametrize(
    ('source', 'words'),
    [
        ({'fc': {'wwids': ['x']}}, 'volume type fc is not supported'),
        ({'configMap': {'name': 'missing'}}, 'not found'),
        ({'emptyDir': {'medium': 'memory'}}, 'unknown storage medium "memory"'),
    ],
)
async def test_a_broken_volume_holds_up_a_pod_only_if_a_container_uses_it(volumes, make_pod, source, words):
    pod = make_pod(volumes=[{'name': 'v', **source}])
    await volumes.set_up(pod)
    with pytest.raises(VolumeError, match=words):
        await volumes.set_up(mounted(pod))


async def test_a_file_system_is_not_given_as_a_device(volumes, make_pod):
    container = {'name': 'c', 'image': 'x', 'volumeDevices': [{'name': 'v', 'devicePath': '/dev/v'}]}
    with pytest.raises(VolumeError, match='volumeDevices'):
        await volumes.set_up(make_pod(containers=[container], volumes=[{'name': 'v', 'emptyDir': {}}]))


@pytest.mark.parametrize(
    ('limits', 'size', 'expected'),
    [(['1Mi', '2Mi'], '0', 3), (['1Mi', '2Mi'], '2Mi', 2), (['1Mi', '2Mi'], '4Mi', 3), (['1Mi', '0'], '0', 0)],
)
def test_a_volume_in_memory_is_no_larger_than_the_limit_of_its_pod(make_pod, make_state, *, limits, size, expected):
    containers = [{'name': f'c{n}', 'resources': {'limits': {'memory': most}}} for n, most in enumerate(limits)]
    pod = make_pod(containers=containers, volumes=[{'name': 'v', 'emptyDir': {'medium': 'Memory', 'sizeLimit': size}}])
    assert [*in_memory(make_state(pod, can=Capabilities(isolates_fs=True))).values()] == [expected << 20]


async def test_mode_0_of_an_item_is_not_the_default_mode(volumes, make_pod):
    sources = [
        {'configMap': {'name': 'one', 'items': [{'key': 'k', 'path': 'a', 'mode': 0}]}},
        {'downwardAPI': {'items': [{'fieldRef': {'fieldPath': 'metadata.name'}, 'path': 'b', 'mode': 0}]}},
    ]
    await volumes.set_up(make_pod(volumes=[{'name': 'v', 'projected': {'sources': sources}}]))
    assert [(volumes.path('v') / name).stat().st_mode & 0o777 for name in 'ab'] == [0, 0]
    for name in 'ab':  # The search for secrets after the run reads every file, also as an ordinary user.
        (volumes.path('v') / name).chmod(0o400)


async def test_the_volume_type_of_the_manual_works(volumes, make_pod, monkeypatch):
    page = (ROOT / 'docs/develop/adding-a.md').read_text().partition('Adding a volume type')[2]
    module = (ROOT / 'examples/extending/flex.py').read_text()
    line = re.findall(r'```python\n(.*?)```', page, re.DOTALL)[0]
    monkeypatch.setattr('knode.pods.volumes.manager.TYPES', types := dict(TYPES))
    exec(module + line, {'TYPES': types})
    source = {'driver': 'example.com/files', 'options': {'greeting': 'hello'}}
    await volumes.set_up(make_pod(volumes=[{'name': 'v', 'flexVolume': source}]))
    assert content(volumes.path('v')) == {'greeting': 'hello'}
    with pytest.raises(VolumeError, match='unknown driver other'):
        await volumes.set_up(mounted(make_pod(volumes=[{'name': 'w', 'flexVolume': {'driver': 'other'}}])))


async def test_a_volume_that_cannot_be_set_up_is_named_in_the_error(volumes, make_pod):
    field = {'path': 'f', 'fieldRef': {'fieldPath': 'spec.none'}}
    pod = make_pod(volumes=[{'name': 'v', 'downwardAPI': {'items': [field]}}])
    with pytest.raises(
        VolumeError, match=r'MountVolume\.SetUp failed for volume "v" : unsupported fieldPath: spec\.none'
    ):
        await volumes.set_up(mounted(pod))


@pytest.mark.needs('root')
@pytest.mark.parametrize(
    ('security', 'mode', 'owner', 'group'),
    [
        ({}, 0o644, 0, 0),
        ({'runAsUser': 1000}, 0o600, 1000, 0),
        ({'runAsUser': 1000, 'fsGroup': 2000}, 0o640, 1000, 2000),
        ({'fsGroup': 2000}, 0o640, 0, 2000),
    ],
)
async def test_a_token_file_has_the_owner_and_mode_that_the_security_context_needs(
    volumes, make_pod, *, security, mode, owner, group
):
    source = {'serviceAccountToken': {'path': 't', 'audience': 'vault'}}
    pod = make_pod(securityContext=security, volumes=[{'name': 'v', 'projected': {'sources': [source]}}])
    await volumes.set_up(pod)
    file = (volumes.path('v') / 't').stat()
    assert (file.st_mode & 0o777, file.st_uid, file.st_gid) == (mode, owner, group)


@pytest.mark.parametrize(
    ('mount', 'found'),
    [({}, ''), ({'subPath': 'a/b'}, 'a/b'), ({'subPath': 'a..b'}, 'a..b'), ({'subPathExpr': '$(X)/$$(X)'}, 'x/$(X)')],
)
def test_a_sub_path_is_expanded(mount, found):
    assert sub_path(mount, {'X': 'x'}) == found


@pytest.mark.parametrize(
    ('mount', 'words'),
    [
        ({'subPathExpr': '$(Y)/$(Z)'}, 'missing value for Y, Z'),
        ({'subPathExpr': '/$(X)'}, 'error SubPath `/x` must not be an absolute path'),
        ({'subPath': 'a/../b'}, "unable to provision SubPath `a/../b`: must not contain '..'"),
    ],
)
def test_an_invalid_sub_path_is_refused_in_upstreams_words(mount, words):
    with pytest.raises(ContainerConfigError) as refused:
        sub_path(mount, {'X': 'x', 'Z': ''})
    assert str(refused.value) == words


@pytest.mark.parametrize(
    ('isolates', 'cluster_dns', 'spec', 'told'),
    [
        (True, '127.96.0.10', {}, ''),
        (True, '', {}, '127.128.0.1:10053'),
        (False, '127.96.0.10', {}, '127.128.0.1:10053'),
        (False, '', {'dnsPolicy': 'Default'}, ''),
        (False, '', {'hostNetwork': True}, ''),
        (False, '', {'hostNetwork': True, 'dnsPolicy': 'ClusterFirstWithHostNet'}, '127.128.0.1:10053'),
    ],
)
async def test_the_name_server_is_in_the_environment_where_resolv_conf_cannot_name_it(
    env, make_pod, make_state, tmp_path, *, isolates, cluster_dns, spec, told
):
    host = SimpleNamespace(env=env, memory=MemoryVolumes(), cluster_dns=cluster_dns, name_server='127.128.0.1:10053')
    host.cluster_domain = 'cluster.local'
    host.pod_ips = lambda address: (address,)
    state = make_state(make_pod(**spec), can=Capabilities(isolates_fs=isolates))
    state.paths.root.mkdir(parents=True)
    started = ContainerSpec(
        id='c', name='c', attempt=0, argv=('x',), env={}, cwd=str(tmp_path), log=str(tmp_path / 'l')
    )
    made, notes = await Names(host)(state, Container({'name': 'c'}, 'main', Image('x', 'x')), started)
    assert [n.reason for n in notes] == (['MissingClusterDNS'] if told else [])
    assert made.env.get('KUBELING_NAMESERVER', '') == told
    assert any(m.target == '/etc/resolv.conf' for m in made.mounts) == (isolates and bool(cluster_dns))


async def test_a_container_never_gets_a_plain_copy_of_the_machines_resolv_conf(
    env, make_pod, make_state, tmp_path, monkeypatch
):
    servers = [f'nameserver 10.0.0.{n}\n' for n in range(1, 5)]
    monkeypatch.setattr(Names, '_of_machine', lambda self, name: ''.join(['search .\n', *servers]))
    host = SimpleNamespace(
        env=env, memory=MemoryVolumes(), cluster_dns='', name_server='', cluster_domain='cluster.local'
    )
    host.pod_ips = lambda address: (address,)
    state = make_state(make_pod(dnsPolicy='Default'), can=Capabilities(isolates_fs=True))
    state.paths.root.mkdir(parents=True)
    spec = ContainerSpec(
        'i', 'c', 0, ['true'], {}, '/', str(tmp_path / 'l'), root=ImageRoot(['/layer'], '/upper', '/work')
    )
    made, [note] = await Names(host)(state, Container({'name': 'c'}, 'main', Image('x', 'x')), spec)
    [file] = [Path(mount.source) for mount in made.mounts if mount.target == '/etc/resolv.conf']
    assert file.read_text() == ''.join(servers[:3])
    assert note.reason == 'DNSConfigForming'
    assert note.message.endswith('the applied nameserver line is: 10.0.0.1 10.0.0.2 10.0.0.3')


async def test_a_pod_cannot_exceed_the_size_limit_by_repeating_one_key(volumes, make_pod, monkeypatch):
    monkeypatch.setattr('knode.pods.volumes.types.content.POD_BYTES_MAX', 1 << 20)
    volumes.objects.maps['big'] = {'k': 'x' * 100_000}
    source = {'name': 'big', 'items': [{'key': 'k', 'path': str(n)} for n in range(6)]}
    pod = make_pod(volumes=[{'name': name, 'configMap': source} for name in 'ab'])
    with pytest.raises(VolumeError, match=r'volume "b" : .* exceed 1 MiB'):
        await volumes.set_up(mounted(pod))
    assert not volumes.path('b').exists()
    assert await volumes.refresh(make_pod(volumes=pod['spec']['volumes'][:1]))
