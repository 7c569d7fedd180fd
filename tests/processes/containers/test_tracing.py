"""What only the tracing sandbox does. Its cluster has chosen it because `mount` is denied, as on Ubuntu."""

import shutil
from pathlib import Path

import psutil
import pytest

from kcore.contracts.programs import ENFORCE_LABEL
from kcore.meta.gvk import EVENTS, NAMESPACES, PERSISTENTVOLUMECLAIMS, SECRETS
from knode.pods.memory_volumes import LINK
from knode.runtime.shim.state import STATE_FILE, latest
from tests.lab.live_files import content_of, paths_below
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, first
from tests.support.containers.isolation import secured
from tests.support.containers.volumes import host_paths, mounted
from tests.support.hush import hushed


def directory_of(pods, pod):
    return pods.machine.data / pod['spec']['nodeName'] / 'pods' / pod['metadata']['uid']


def shim_of(pods, pod):
    return psutil.Process(latest((directory_of(pods, pod) / STATE_FILE).read_bytes())['pid'])


def living(processes):
    running = {p for p in psutil.process_iter(['status']) if p.info['status'] != psutil.STATUS_ZOMBIE}
    return running.intersection(processes)


async def test_the_status_and_an_event_of_the_node_say_that_pods_run_without_isolation(pods):
    assert 'tracing, which is no isolation (the kernel gives user' in pods.machine.printed
    assert await pods.script('id -u', hostNetwork=True, hostPID=True) == ['0']
    await pods.event('Started')
    assert 'no isolation' in await pods.event('NotIsolated', of_node=True)
    reasons = {event['reason'] for event in (await pods.client.list(EVENTS, pods.namespace)).items}
    assert reasons - {'Scheduled', 'Pulling', 'Pulled', 'Created', 'Started', 'FailedMount'} == set()


async def test_no_container_starts_in_a_namespace_that_enforces_baseline(pods):
    await pods.client.patch(NAMESPACES, pods.namespace, {'metadata': {'labels': {ENFORCE_LABEL: 'baseline'}}})
    await pods.create('p', 'true')
    assert 'level "baseline"' in await pods.event('Failed', saying='traced and not isolated')


async def test_events_name_what_a_traced_pod_cannot_get(pods):
    sysctls = {'sysctls': [{'name': 'kernel.shm_rmid_forced', 'value': '1'}]}
    await pods.create('p', 'mknod', '/zero', 'c', '1', '5', securityContext=sysctls, **secured(privileged=True))
    inline = [{'name': 'v', 'csi': {'driver': 'csi.example.test'}}]
    await pods.create('q', 'true', volumes=inline, container=mounted(('v', '/v')))
    await pods.event('SystemCallRefused', saying='system call mknod')
    await pods.event('SecurityNotEnforced', saying='cannot mount')
    await pods.event('SysctlNotSet', saying='kernel.shm_rmid_forced')
    await pods.event('FailedMount', saying='traced containers cannot mount')


async def test_a_secret_stays_in_memory_and_its_sub_path_keeps_the_first_value(pods):
    await pods.make(SECRETS, 's', stringData={'key': hushed('first\n')})
    container = mounted(('v', '/v'), ('v', '/key', {'subPath': 'key'}))
    pod = await pods.idle(volumes=[{'name': 'v', 'secret': {'secretName': 's'}}], container=container)
    directory = directory_of(pods, pod)
    memory = (directory / 'volumes/v').readlink().parent
    on_disk = [path for path in paths_below(directory) if path.resolve().is_relative_to(directory)]
    assert directory / 'pod.json' in on_disk
    assert [path for path in on_disk if hushed('first').encode() in content_of(path)] == []
    await pods.client.patch(SECRETS, 's', {'stringData': {'key': hushed('second\n')}}, pods.namespace)
    await until(lambda: pods.sh('p', 'cat /v/key'), lambda text: 'second' in text, **PATIENTLY)
    assert pods.sh('p', 'cat /key') == hushed('first')
    await pods.delete('p')
    await until(lambda: not memory.exists())


async def test_a_volume_in_memory_runs_programs_and_is_held_to_its_size_limit(pods):
    volumes = [{'name': 'v', 'emptyDir': {'medium': 'Memory', 'sizeLimit': '1Mi'}}]
    script = 'echo "dd if=/dev/zero of=/v/f bs=1M count=2" > /v/run; chmod +x /v/run; /v/run; sleep 600'
    await pods.create('p', 'sh', '-c', script, volumes=volumes, container=mounted(('v', '/v')))
    assert 'exceeds the limit "1Mi"' in await pods.event('Evicted')


@pytest.mark.parametrize('victim', ['shim', 'tracer'])
async def test_a_killed_helper_leaves_no_process_and_the_container_starts_again(pods, victim):
    shim = shim_of(pods, await pods.idle(restartPolicy='Always'))
    pods.sh('p', '(setsid env -i sleep 600 <&- >&- 2>&- &)')
    processes = shim.children(recursive=True)
    [tracer] = [child for child in processes if child.cmdline() == shim.cmdline()]
    (shim if victim == 'shim' else tracer).kill()
    await until(lambda: living(processes), lambda left: not left)
    pod = await pods.until('p', lambda p: first(p)['restartCount'] == 1 and first(p)['ready'])
    assert pods.sh('p', 'uname -n') == 'p'
    shim = shim_of(pods, pod)
    processes = [shim, *shim.children(recursive=True)]
    await pods.delete('p')
    await until(lambda: living(processes), lambda left: not left)


@pytest.mark.parametrize('victim', ['tracer', 'shim'])
async def test_shared_memory_does_not_outlive_a_killed_helper(pods, victim):
    def segments():
        return [line.split()[1] for line in Path('/proc/sysvipc/shm').read_text().splitlines()]

    shim = shim_of(pods, await pods.idle(image='docker.io/python'))
    segment = pods.sh('p', 'python -c "import ctypes; print(ctypes.CDLL(None).shmget(0, 4096, 0o1600))"')
    assert segment in segments()
    [tracer] = [child for child in shim.children() if child.cmdline() == shim.cmdline()]
    (shim if victim == 'shim' else tracer).kill()
    await pods.delete('p')
    await until(segments, lambda left: segment not in left)


async def test_a_stand_in_has_its_token_its_name_server_and_its_termination_log(pods):
    script = """import socket
socket.gethostbyname('kubernetes.default.svc.cluster.local.')
token = open('/var/run/secrets/kubernetes.io/serviceaccount/token').read()
with open('/dev/termination-log', 'w') as log:
    log.write(token[:3])"""
    await pods.output('p', 'python', '-c', script, image='docker.io/python')
    assert first(await pods.phase('p', 'Succeeded'))['state']['terminated']['message'] == 'eyJ'


async def test_volumes_have_the_owners_that_a_kubelet_gives_them(pods):
    await pods.make(SECRETS, 's', stringData={'key': hushed('key')})
    request = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=request)
    volumes = [
        {'name': 's', 'secret': {'secretName': 's', 'defaultMode': 0o400}},
        {'name': 'e', 'emptyDir': {}},
        {'name': 'c', 'persistentVolumeClaim': {'claimName': 'c'}},
        *host_paths(h=f'{pods.host_path()}/new'),
    ]
    container = mounted(('s', '/s'), ('e', '/e', {'subPath': 'below'}), ('c', '/c'), ('h', '/h'))
    script = 'umask 77; echo >> /c/f; ls -ULdn /s/key /run/secrets/*/*/token /e /c /c/f /h'

    async def seen_by(name, **context):
        lines = await pods.script(script, name, volumes=volumes, container=container, securityContext=context)
        return [f'{mode} {uid}:{gid}' for mode, _, uid, gid, *_ in map(str.split, lines)]

    alone = ['-r-------- 0:0', '-rw------- 7:0', 'drwxrwxrwx 0:0', 'drwxrwxrwx 0:0', '-rw------- 7:0', 'drwxr-xr-x 0:0']
    shared = ['-r--r----- 0:9', '-rw-r----- 8:9', 'drwxrwsrwx 0:9', 'drwxrwsrwx 0:9', '-rw-rw---- 7:9', alone[-1]]
    assert await seen_by('p', runAsUser=7) == alone
    assert await seen_by('q', runAsUser=8, fsGroup=9) == shared


async def test_a_pod_is_warned_when_it_uses_files_whose_owner_is_unknown(pods):
    spec = {'volumes': host_paths(h=pods.host_path()), 'container': mounted(('h', '/h'))}
    assert await pods.script('echo > /h/f', securityContext={'runAsUser': 7}, **spec) == []
    await pods.event('FilesWithoutOwner', saying='chown')


@pytest.mark.parametrize('has_volume', [True, False])
async def test_a_pod_starts_over_after_a_logout_has_deleted_its_files_in_memory(pods, has_volume):
    container = mounted(('v', '/dev/shm')) if has_volume else {}
    fill = {'name': 'i', 'image': pods.registry.image('shell'), 'command': ['sh', '-c', 'echo filled > /dev/shm/f']}
    pod = await pods.idle(
        restartPolicy='Always',
        automountServiceAccountToken=False,
        volumes=[{'name': 'v', 'emptyDir': {'medium': 'Memory'}}] if has_volume else [],
        initContainers=[fill | container],
        container=container,
    )
    shutil.rmtree(pods.machine.data / pod['spec']['nodeName'] / LINK / pod['metadata']['uid'])
    pods.kubectl('label', 'pod', 'p', 'changed=true')  # the agent then looks at once, and not within a minute
    await pods.until('p', lambda p: first(p)['restartCount'] == 1 and first(p)['ready'])
    assert pods.sh('p', 'cat /dev/shm/f; grep -c nameserver /etc/resolv.conf') == 'filled\n1'


async def test_a_mount_of_the_kubelets_pods_directory_gets_a_warning(private_pods):
    more = {'volumes': host_paths(p='/var/lib/kubelet/pods'), 'container': mounted(('p', '/p'))}
    assert await private_pods.script('ls /p', **more) == []
    await private_pods.event('PodVolumesNotShown', 'without tracing')
