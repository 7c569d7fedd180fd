"""The root directory that each node has in the private mode, and the mounts that pass between its pods."""

from pathlib import Path

import pytest

from kcore.meta.gvk import NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, says
from tests.support.containers.volumes import host_paths, mounted

PRIVILEGED = {'securityContext': {'privileged': True}}


async def test_a_host_path_belongs_to_its_node_and_outlasts_its_pod(private_pods):
    pods = private_pods
    path = f'/var/lib/{private_pods.namespace}'
    volumes = host_paths(state=(path, 'DirectoryOrCreate'), file=(f'{path}/file', 'FileOrCreate'))
    spec = {'volumes': volumes, 'container': mounted(('state', '/state'), ('file', '/file'))}
    assert await pods.script('echo kept > /file; ls /state', 'a', nodeName='node-1', **spec) == ['file']
    assert await pods.script('cat /state/file', 'b', nodeName='node-1', **spec) == ['kept']
    assert await pods.script('cat /state/file', 'c', nodeName='node-2', **spec) == []
    assert not Path(path).exists()


async def test_a_daemon_finds_what_it_expects_of_a_node(private_pods):
    pods = private_pods
    volumes = host_paths(
        root='/',
        log='/var/log',
        id=('/etc/machine-id', 'File'),
        modules=('/lib/modules', 'Directory'),
        null=('/dev/null', 'CharDevice'),
        plugins=('/var/lib/kubelet/plugins_registry', 'Directory'),
    )
    container = mounted(
        ('root', '/host', {'readOnly': True, 'mountPropagation': 'HostToContainer'}),
        ('log', '/var/log'),
        *((name, f'/{name}') for name in ('id', 'modules', 'null', 'plugins')),
    )
    await pods.create('p', 'sh', '-c', 'echo hello; sleep 600', nodeName='node-2', volumes=volumes, container=container)
    await pods.running('p')
    await says(pods, 'p', 'hello')
    script = f'cat /id /host/etc/hostname /host/proc/sys/kernel/ostype /var/log/containers/p_{pods.namespace}_c-*.log'
    *found, line = pods.sh('p', f'{script}; test -d /host/sys/kernel -a -d /host/var/run/lock').splitlines()
    ids = [(await pods.client.get(NODES, f'node-{n}'))['status']['nodeInfo']['machineID'] for n in (1, 2)]
    assert ids[0] != ids[1]
    assert found == [ids[1], 'node-2', 'Linux']
    assert line.endswith(' stdout F hello')
    assert pods.sh('p', 'cat /host/etc/os-release') == Path('/etc/os-release').read_text().strip()
    assert (
        pods.sh('p', 'for d in /host /var/log /var/log/pods; do touch $d/x 2>&- && echo $d; done; true') == '/var/log'
    )


async def test_a_link_in_the_node_never_leads_to_the_machine(private_pods, tmp_path):
    pods = private_pods
    home = f'/opt/{private_pods.namespace}'
    (tmp_path / 'secret').touch()
    here = pods.machine.data / 'node-1' / 'root' / home.lstrip('/')
    here.mkdir(parents=True)
    links = {'absolute': tmp_path, 'relative': f'{"../" * 30}{tmp_path}', 'magic': f'/proc/self/root{tmp_path}'}
    for name, target in links.items():
        (here / name).symlink_to(target)
    volumes = host_paths(**{name: f'{home}/{name}' for name in links})
    container = mounted(*((name, f'/{name}') for name in links))
    script = 'touch /absolute/new; ls /relative; ls /magic'
    assert await pods.script(script, nodeName='node-1', volumes=volumes, container=container) == ['new', 'new']
    assert [path.name for path in tmp_path.iterdir()] == ['secret']
    await pods.create('q', 'true', volumes=host_paths(v=(f'{tmp_path}/secret', 'File')), container=mounted(('v', '/v')))
    await pods.event('FailedMount', saying='--mount MACHINE_PATH:NODE_PATH')


async def test_directories_of_the_machine_appear_where_the_flag_puts_them(private_pods):
    pods = private_pods
    shared = private_pods.machine.data.parent / 'shared'
    volumes = host_paths(rw=('/mnt/shared', 'Directory'), ro=('/mnt/read-only', 'Directory'))
    script = f'echo hello > /rw/{pods.namespace}; cat /ro/{pods.namespace}; touch /ro/x 2>&- || echo refused'
    assert await pods.script(script, volumes=volumes, container=mounted(('rw', '/rw'), ('ro', '/ro'))) == [
        'hello',
        'refused',
    ]
    assert (shared / pods.namespace).read_text() == 'hello\n'


@pytest.mark.parametrize('kind', ['hostPath', 'local'])
async def test_a_persistent_volume_lies_in_its_node_and_a_host_path_is_recycled_there(private_pods, tmp_path, kind):
    pods = private_pods
    name = private_pods.namespace
    (tmp_path / 'of-machine').touch()
    in_node = pods.machine.data / 'node-2' / 'root' / tmp_path.relative_to('/')
    in_node.mkdir(parents=True)
    term = {'matchExpressions': [{'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': ['node-2']}]}
    common = {'accessModes': ['ReadWriteOnce'], 'storageClassName': name}
    spec = {
        kind: {'path': str(tmp_path)},
        'capacity': {'storage': '1Mi'},
        'persistentVolumeReclaimPolicy': 'Recycle',
        'nodeAffinity': {'required': {'nodeSelectorTerms': [term]}},
    }
    await pods.client.create(PERSISTENTVOLUMES, {'metadata': {'name': name}, 'spec': common | spec})
    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=common | {'resources': {'requests': {'storage': '1Mi'}}})
    volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]
    more = {'volumes': volumes, 'container': mounted(('v', '/v')), 'securityContext': {'fsGroup': 2000}}
    assert await pods.script('touch /v/of-pod; ls /v', **more) == ['of-pod']
    assert (in_node / 'of-pod').exists()
    await pods.delete('p')
    await pods.client.delete(PERSISTENTVOLUMECLAIMS, 'c', name)

    async def is_reclaimed():
        return (await pods.client.get(PERSISTENTVOLUMES, name))['status']['phase'] in ('Available', 'Failed')

    await until(is_reclaimed, **PATIENTLY)
    assert (in_node / 'of-pod').exists() == (kind == 'local')  # which has no recycler
    assert (tmp_path / 'of-machine').exists()
    await pods.client.delete(PERSISTENTVOLUMES, name)


@pytest.mark.needs('mount')
async def test_mounts_pass_between_the_pods_of_a_node_also_after_its_agent_was_killed(private_pods):
    pods = private_pods
    path = f'/mnt/{private_pods.namespace}'

    async def start(name, propagation, node='node-2'):
        container = mounted(('v', '/v', {'mountPropagation': propagation}), **PRIVILEGED)
        await pods.idle(name, nodeName=node, volumes=host_paths(v=path), container=container)

    def mount(pod, name):
        pods.sh(pod, f'mkdir /v/{name}; mount -t tmpfs x /v/{name}; touch /v/{name}/file')

    def seen(pod):
        return [line.split('/')[2] for line in pods.sh(pod, 'ls /v/*/file 2>&- || true').split()]

    await start('both', 'Bidirectional')
    await start('follower', 'HostToContainer')
    await start('none', 'None')
    mount('both', 'a')
    mount('follower', 'own')
    pods.machine.kill('node-2')
    await start('later', 'Bidirectional')
    await start('far', 'HostToContainer', 'node-1')
    mount('later', 'b')
    await pods.delete('both')
    assert {pod: seen(pod) for pod in ('follower', 'none', 'later', 'far')} == {
        'follower': ['a', 'b', 'own'],
        'none': [],
        'later': ['a', 'b'],
        'far': [],
    }
    assert not (pods.machine.data.parent / 'shared' / 'certs').exists()
    assert str(pods.machine.data) not in Path('/proc/self/mountinfo').read_text()
