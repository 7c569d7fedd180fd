"""What a container of an image sees and may do."""

import json
import os
import pty
import re
import subprocess
import sys

import psutil
import pytest

from kcore.meta.gvk import CONFIGMAPS
from kcore.tracing.syscalls import SYSCALL_NUMBERS
from tests.lab.waiting import until
from tests.support.conformance.pods import ended, first, says
from tests.support.containers.isolation import built, secured
from tests.support.registry.content import Entry, directory, link


async def test_exec_finds_the_files_name_user_and_processes_of_the_container(pods):
    await pods.idle('web')
    init, *others = pods.sh('web', 'exec cat /proc/[0-9]*/comm').split()
    assert (init, sorted(others)) == ('sh', ['cat', 'sleep'])  # a traced pod's other ids can wrap around
    found = pods.sh(
        'web', 'uname -n; cat /etc/hostname; id -un; echo $HOME; head -1 /etc/os-release; head -1 /proc/mounts'
    )
    assert found.split()[:8] == ['web', 'web', 'root', '/home', 'ID=kubeling-test', 'overlay', '/', 'overlay']
    assert pods.sh('web', 'ls /proc/1/fd').split() == ['0', '1', '2']
    if not pods.is_traced:  # its /sys is the machine's
        assert pods.sh('web', 'ls /sys/class/net').split() == ['eth0', 'lo']


async def test_a_process_that_leaves_its_session_ends_with_the_pod_as_do_its_files(pods):
    seconds = str(os.getpid() + 9_000_000)
    pod = await pods.idle()
    pods.sh('p', f'(setsid env -i sleep {seconds} <&- >&- 2>&- &); mkdir -p /x/y; chown -R 77 /x; chmod 0 /x/y /x')
    [escaped] = await until(
        lambda: [p for p in psutil.process_iter(['cmdline']) if seconds in (p.info['cmdline'] or ())]
    )
    await pods.delete('p')
    assert not escaped.is_running()
    await until(lambda: not [*pods.machine.data.glob(f'node-*/pods/{pod["metadata"]["uid"]}')])


async def test_the_image_names_user_directory_variables_and_command(pods):
    script = 'id -u; id -g; pwd; echo $A $B $0 > /dev/stdout'
    image = built(
        pods,
        User='1000',
        WorkingDir='/made/here',
        Env=['A=image', 'B=image'],
        Entrypoint=['sh', '-c', script],
        Cmd=['default'],
    )
    found = await pods.output('p', image=image, container={'env': [{'name': 'B', 'value': 'pod'}]})
    assert found.splitlines() == ['1000', '1000', '/made/here', 'image pod default']
    assert first(await pods.phase('p', 'Succeeded'))['user']['linux']['uid'] == 1000


async def test_an_unknown_user_keeps_the_pod_pending_and_a_named_one_is_not_known_to_be_non_root(pods):
    image = built(pods, User='ghost')
    await pods.create('p', 'true', image=image)
    await pods.create('q', 'true', image=image, **secured(runAsNonRoot=True))
    pod = await pods.until('p', lambda p: 'unable to find user ghost' in str(p['status']))
    assert first(pod)['state']['waiting']['reason'] == 'CreateContainerError'
    await pods.until('q', lambda p: 'image has non-numeric user (ghost)' in str(p['status']))


async def test_the_stop_signal_of_the_image_ends_its_container(pods):
    script = 'trap "exit 7" USR1; echo set; sleep 600 & wait'
    await pods.create('p', 'sh', '-c', script, image=built(pods, StopSignal='SIGUSR1'))
    await pods.running('p')
    await says(pods, 'p', 'set')
    pods.kubectl('patch', 'pod', 'p', '-p', '{"spec": {"activeDeadlineSeconds": 1}}')
    assert ended(await pods.until('p', ended))['exitCode'] == 7


async def test_the_layers_and_whiteouts_of_an_image_are_applied_in_order(pods):
    layers = [[Entry(f'd/{n}'), Entry(f'd/.wh.{n - 2}'), Entry(f'opaque/{n}')] for n in range(12)]
    image = built(pods, *layers, [directory('opaque'), Entry('opaque/.wh..wh..opq'), Entry('opaque/new')])
    assert await pods.script('ls /d; ls /opaque', image=image) == ['10', '11', 'new']


async def test_an_image_of_another_platform_is_a_clear_error(pods):
    content = pods.registry.content
    content.index('foreign', '1', {'linux/s390x': content.image('foreign', '', [[Entry('x')]], architecture='s390x')})
    await pods.create('p', image=f'{pods.registry.address}/foreign:1')
    await pods.event('Failed', saying='linux/s390x')


async def test_a_restarted_container_has_the_files_of_its_image_and_its_old_volume(pods):
    mounts = {'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}
    script = 'if [ -e /v/ran ]; then ls /etc/group /ran 2>&-; exit 0; fi; touch /v/ran /ran; rm /etc/group; exit 1'
    more = {'restartPolicy': 'OnFailure', 'volumes': [{'name': 'v', 'emptyDir': {}}], 'container': mounts}
    assert await pods.script(script, **more) == ['/etc/group']


async def test_symlinks_in_an_image_cannot_redirect_a_mount_to_the_machine(pods, tmp_path):
    image = built(pods, [link('out', str(tmp_path)), link('up', f'{"../" * 20}{tmp_path}')])
    await pods.make(CONFIGMAPS, 'c', data={'k': 'value\n'})
    mounts = [{'name': 'v', 'mountPath': '/out/a'}, {'name': 'v', 'mountPath': '/up/b', 'subPath': 'k'}]
    more = {'volumes': [{'name': 'v', 'configMap': {'name': 'c'}}], 'container': {'volumeMounts': mounts}}
    found = await pods.script('cat /out/a/k /up/b; touch /out/a/new', image=image, **more)
    assert [line.split(': ')[-1] for line in found] == ['value', 'value', 'Read-only file system']
    assert not [*tmp_path.iterdir()]


async def test_root_of_a_container_has_the_usual_capabilities_and_no_way_to_settings_or_devices(pods):
    script = 'grep CapEff /proc/1/status; (: >> /proc/sys/kernel/hostname) 2>&1 | grep -c Read-only; '
    script += 'for d in / /dev /dev/shm; do (mknod $d/z c 1 5 && head -c1 $d/z) >/dev/null 2>&1 || echo refused; done; '
    script += 'grep -c " /proc/sys proc ro" /proc/mounts; wc -c < /proc/timer_list'
    capabilities, write, *devices, mounts, masked = await pods.script(script)
    assert (capabilities, devices) == ('CapEff:\t00000000a80425fb', ['refused'] * 3)
    if pods.is_traced:  # the tracer refuses writes, and masks nothing
        assert write == '1'
    else:
        assert (mounts, masked) == ('1', '0')


async def test_a_restricted_security_context_holds_for_exec_too(pods):
    await pods.idle(
        image=built(pods, [directory('state', mode=0o777)], Volumes={'/state': {}}),
        securityContext={'fsGroup': 3000},
        **secured(
            runAsUser=1234,
            runAsGroup=2345,
            allowPrivilegeEscalation=False,
            readOnlyRootFilesystem=True,
            capabilities={'drop': ['ALL']},
            seccompProfile={'type': 'RuntimeDefault'},
        ),
    )
    for process in ('1', 'self'):
        status = dict(line.partition(':\t')[::2] for line in pods.sh('p', f'cat /proc/{process}/status').splitlines())
        assert (status['Uid'].split()[0], status['Gid'].split()[0]) == ('1234', '2345')
        assert (int(status['CapBnd'], 16), status['NoNewPrivs'], status['Seccomp']) == (0, '1', '2')
        assert '3000' in status['Groups'].split()
    script = 'exec 2>&1; touch /state/x /tmp/x; unshare -U true; head -c3 /run/secrets/*/*/token'
    assert [line.split(': ')[-1] for line in pods.sh('p', script).splitlines()] == [
        'Read-only file system',
        'Operation not permitted',
        'eyJ',
    ]


@pytest.mark.parametrize('image', ['host:/bin/sh', 'docker.io/library/debian'])
async def test_the_default_seccomp_profile_holds_for_a_program_of_the_machine(pods, image):
    # With these arguments keyctl fails either way, but only a filter says that it is not permitted.
    call = f'libc.syscall({SYSCALL_NUMBERS["keyctl"]}, -1); print(ctypes.get_errno() == errno.EPERM)'
    script = f"{sys.executable} -ISc 'import ctypes, errno; libc = ctypes.CDLL(None, use_errno=True); {call}'"
    assert await pods.script(script, image=image, **secured(seccompProfile={'type': 'RuntimeDefault'})) == ['True']
    assert await pods.script(script, 'unconfined', image=image) == ['False']


@pytest.mark.needs('mount')
async def test_a_privileged_container_may_mount(pods):
    assert await pods.script('mount -t tmpfs x /home && echo mounted', **secured(privileged=True)) == ['mounted']


async def test_a_pod_gets_the_machines_namespaces_that_it_asks_for_unless_its_node_is_private(pods):
    kinds = ('net', 'pid', 'ipc')
    script = '; '.join(f'readlink /proc/self/ns/{kind}' for kind in kinds)
    ours = [os.readlink(f'/proc/self/ns/{kind}') for kind in kinds]
    found = await pods.script(script, hostNetwork=True, hostPID=True, hostIPC=True)
    assert [name for name in found if name in ours] == ([] if pods.machine.is_private else ours)
    assert await pods.script('readlink /proc/self/ns/pid', 'r', hostPID=True, **secured(privileged=True)) == [ours[1]]
    assert len({*await pods.script(script, 'q'), *ours}) == 6


@pytest.mark.parametrize('shared', [False, True])
async def test_containers_of_a_pod_share_memory_and_processes_only_on_request(pods, shared):
    two = [{'name': n, 'image': pods.registry.image('shell'), 'command': ['sleep', '600']} for n in 'ab']
    await pods.idle(containers=two, shareProcessNamespace=shared)
    pods.sh('p', 'echo hello > /dev/shm/x', '-c', 'a')
    found = pods.sh(
        'p', 'cat /dev/shm/x; cat /proc/[0-9]*/comm | grep -cx sleep; cat /proc/1/root/etc/os-release; true', '-c', 'b'
    )
    first_root = [] if shared else ['ID=kubeling-test']  # a shared namespace begins with a process without files
    assert found.split()[:3] == ['hello', '2' if shared else '1', *first_root]


async def test_no_memory_of_a_pod_lies_in_the_machines_dev_shm(pods):
    await pods.idle()
    token = '/var/run/secrets/kubernetes.io/serviceaccount/token'
    assert pods.sh('p', f'echo hello > /dev/shm/x; cat /dev/shm/x; test -s {token} && echo token') == 'hello\ntoken'
    links = [link for node in pods.machine.data.glob('node-*') if (link := node / 'memory').is_symlink()]
    assert links
    assert not [link for link in links if link.exists()]


async def test_an_ephemeral_container_sees_the_processes_of_its_target(pods):
    await pods.idle()
    listing = 'sh', '-c', r'cat /proc/[0-9]*/cmdline | tr "\0" " "'
    pods.kubectl('debug', 'p', '--image', pods.registry.image('shell'), '-c', 'd', '--target', 'c', '--', *listing)
    await pods.until('p', lambda p: 'Completed' in str(p['status'].get('ephemeralContainerStatuses')))
    assert 'sleep 600' in await pods.logs('p', container='d')


async def test_terminals_have_a_name_and_a_type(pods):
    of_machine = r'/dev/pts/\d+' if pods.is_traced else ''
    lines = await pods.script('tty; echo $TERM', 't', container={'tty': True})
    assert re.fullmatch(f'{of_machine or "/dev/console"} xterm', ' '.join(lines))
    await pods.idle(**secured(runAsUser=1000))
    master, slave = pty.openpty()
    argv = [pods.machine.kubectl_path, '-n', pods.namespace, 'exec', '-it', 'p', '--', 'sh', '-c', 'tty; echo $TERM']
    found = subprocess.check_output(argv, stdin=slave, env=pods.machine.environment, timeout=60)
    os.close(master)
    os.close(slave)
    assert re.fullmatch(f'{of_machine or "/dev/pts/0"} xterm', ' '.join(found.decode().split()))


async def test_files_are_copied_in_and_out_and_input_is_attached(pods, tmp_path):
    await pods.create('p', 'sh', '-c', 'read word; echo got $word', container={'stdin': True})
    await pods.ready('p')
    (tmp_path / 'in').write_bytes(data := os.urandom(100_000))
    pods.kubectl('cp', str(tmp_path / 'in'), 'p:/copy')
    pods.kubectl('cp', 'p:/copy', str(tmp_path / 'out'))
    assert (tmp_path / 'out').read_bytes() == data
    assert 'got it' in pods.kubectl('attach', '-i', 'p', stdin='it\n')


async def test_a_container_over_its_memory_limit_is_killed(pods):
    hog = 'exec dd if=/dev/zero bs=100M count=1 of=/fifo'
    script = f'mkfifo /fifo; sleep 600 < /fifo & {hog}'
    await pods.create('p', 'sh', '-c', script, container={'resources': {'limits': {'memory': '32Mi'}}})
    assert ended(await pods.phase('p', 'Failed'))['reason'] == 'OOMKilled'


@pytest.mark.needs('busybox', 'redis', 'gosu')
async def test_an_entry_point_below_an_init_gets_the_user_that_it_switches_to(pods):
    await pods.create('p', 'sh', '-c', 'docker-entrypoint.sh redis-server; exit', image='redis')
    await pods.running('p')
    await says(pods, 'p', 'Ready to accept connections')
    assert pods.uid_of('p', '$(pidof redis-server)') == 999


async def test_a_program_of_the_machine_with_another_user_may_enter_its_directory(pods):
    found = await pods.script(
        'id -u; cd "$PWD" && cd && echo entered', image='host:/bin/sh', **secured(runAsUser=65534)
    )
    assert found == ['65534', 'entered']


async def test_the_summary_has_memory_processes_and_network_of_a_pod(pods):
    pod = await pods.idle()
    path = f'/api/v1/nodes/{pod["spec"]["nodeName"]}/proxy/stats/summary'

    def sampled():
        listed = json.loads(pods.kubectl('get', '--raw', path))['pods']
        return [p for p in listed if p['podRef']['uid'] == pod['metadata']['uid'] and p['containers']]

    [found] = await until(sampled, every_s=0.2)
    assert found['memory']['workingSetBytes'] > 0
    assert found['process_stats']['process_count'] > 0
    assert found.get('network', {}).get('name') == (None if pods.is_traced else 'eth0')
