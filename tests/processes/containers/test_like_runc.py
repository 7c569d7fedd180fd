"""What containerd and runc prepare for a container, and images and charts rely on."""

import base64
import os
import resource
import sys
from pathlib import Path

import pytest

from kcore.contracts.programs import ENFORCE_LABEL
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, SECRETS
from knode.pods.steps.sysctls import holds
from tests.support.conformance.pods import ended
from tests.support.containers.isolation import built
from tests.support.containers.volumes import mounted
from tests.support.hush import hushed


def host_paths(**targets):
    """The fields of a pod that mounts a path of the machine (value) below /, in which `_` separates the names."""
    names = {f'v{n}': (f'/{target.replace("_", "/")}', path) for n, (target, path) in enumerate(targets.items())}
    return {
        'volumes': [{'name': name, 'hostPath': {'path': path}} for name, (_, path) in names.items()],
        'container': {'volumeMounts': [{'name': name, 'mountPath': target} for name, (target, _) in names.items()]},
    }


async def test_an_image_clears_its_entry_point_names_its_host_and_gets_its_volumes(pods):
    script = 'echo $HOSTNAME $HOME; ls -d /declared/only'
    config = {'Env': ['HOSTNAME=0.0.0.0', 'HOME='], 'Volumes': {'declared/only': {}}}
    image = built(pods, Entrypoint=[''], Cmd=['sh', '-c', script], **config)
    assert (await pods.output('p', image=image)).splitlines() == ['0.0.0.0 /home', '/declared/only']


async def test_a_container_and_its_exec_commands_may_open_as_many_files_as_the_machine_allows(pods):
    await pods.idle()
    most = str(min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 1 << 20))
    found = pods.sh('p', 'grep -h "open files" /proc/1/limits /proc/self/limits')
    assert [line.split()[3] for line in found.splitlines()] == [most, most]


async def test_a_usual_device_works_as_a_volume_and_a_volume_may_cover_a_file_of_proc(pods):
    await pods.make(CONFIGMAPS, 'c', data={'k': 'covered\n'})
    spec = host_paths(etc_zero='/dev/zero')
    spec['volumes'].append({'name': 'c', 'configMap': {'name': 'c'}})
    spec['container']['volumeMounts'].append({'name': 'c', 'mountPath': '/proc/uptime', 'subPath': 'k'})
    assert await pods.script('head -c5 /etc/zero | wc -c; cat /proc/uptime', **spec) == ['5', 'covered']


async def test_the_hosts_proc_may_be_mounted_in_its_place_and_is_the_machines_only_with_loopback_addresses(pods):
    script = f'test -d /proc/self && echo mounted; test -d /proc/{os.getpid()} && echo seen'
    found = await pods.script(script, **host_paths(proc='/proc'))
    assert found == (['mounted'] if pods.machine.is_private else ['mounted', 'seen'])


async def test_nothing_is_created_in_a_volume_at_dev(pods, tmp_path):
    (tmp_path / 'shm').mkdir()
    spec = host_paths(dev=str(tmp_path))
    spec['container']['securityContext'] = {'privileged': True}
    assert await pods.script('ls /dev', **spec) == ['shm']


async def test_a_privileged_init_container_sets_sysctls_of_the_machine_only_under_root(pods, user):
    now = {name: int(Path('/proc/sys/vm', name).read_text()) for name in ('max_map_count', 'swappiness')}
    script = (
        'cd /proc/sys/vm; if grep -q /proc/sys/vm/ /proc/mounts; then '  # the test must not change the machine
        f'echo {now["max_map_count"] - 1} > max_map_count && echo {now["swappiness"] + 1} > swappiness && echo set; fi'
    )
    init = {'name': 'i', 'image': pods.registry.image('shell'), 'command': ['sh', '-ec', script]}
    inits = [init | {'securityContext': {'privileged': True}}]
    assert await pods.script('cat /proc/sys/vm/swappiness', initContainers=inits) == [str(now['swappiness'])]
    assert await pods.logs('p', container='i') == ('' if user == 'root' else 'set\n')
    if user != 'root':
        assert await pods.event('SysctlNotSet') == (
            f'An init container cannot change the machine, which has vm.swappiness={now["swappiness"]}. '
            f'Run as root: sh -c "sysctl -w vm.swappiness={now["swappiness"] + 1} >> /etc/sysctl.d/99-kubeling.conf"'
        )


@pytest.mark.parametrize(
    ('name', 'verdicts'), [('vm.max_map_count', [False, True, True]), ('vm.swappiness', [False, True, False])]
)
def test_a_higher_value_satisfies_a_pod_only_for_a_ceiling(name, verdicts):
    assert [holds(name, '10', now) for now in ('9', '10', '11')] == verdicts


async def test_the_stand_in_of_nginx_serves_a_directory_of_its_own_at_the_usual_path(pods):
    probe = {'tcpSocket': {'port': 80}, 'periodSeconds': 1}
    await pods.create('web', image='docker.io/library/nginx', container={'readinessProbe': probe})
    await pods.ready('web')
    name = f'{pods.namespace}.txt'
    get = (
        'import http.client as h, os, sys; c = h.HTTPConnection(os.environ["POD_IP"]); c.request("GET", sys.argv[1]); '
        'print(c.getresponse().read().decode())'
    )
    script = f"echo mine > /usr/share/nginx/html/{name}; for p in / /{name}; do {sys.executable} -ISc '{get}' $p; done"
    found = pods.sh('web', script).splitlines()
    assert '<h1>Welcome to nginx!</h1>' in found
    assert found[-1] == 'mine'
    assert not os.path.exists(f'/usr/share/nginx/html/{name}')


async def test_a_secret_at_run_secrets_fails_only_the_stand_ins_whose_images_link_var_run(pods):
    await pods.make(SECRETS, 's', stringData={'key': hushed('value')})
    secret = {'volumes': [{'name': 's', 'secret': {'secretName': 's'}}], 'container': mounted(('s', '/run/secrets'))}
    files = ['/run/secrets/key', '/var/run/secrets/kubernetes.io/serviceaccount/token']
    levels = ['privileged'] if pods.is_traced else ['privileged', 'baseline']  # the second confines stand-ins
    for level in levels:
        await pods.client.patch(NAMESPACES, pods.namespace, {'metadata': {'labels': {ENFORCE_LABEL: level}}})
        assert await pods.script(f'ls {" ".join(files)}', level, image='docker.io/library/busybox', **secret) == files
        await pods.create(f'alpine-{level}', 'false', image='docker.io/library/alpine', **secret)
        assert 'read-only file system' in ended(await pods.phase(f'alpine-{level}', 'Failed'))['message']


async def test_what_a_container_writes_into_a_closed_directory_counts_for_eviction(pods):
    script = 'mkdir -m 0 /v/d; chown 1000 /v/d; dd if=/dev/zero of=/v/d/f bs=1M count=2; sleep 600'
    volumes = [{'name': 'v', 'emptyDir': {'sizeLimit': '1Mi'}}]
    mounts = [{'name': 'v', 'mountPath': '/v'}]
    await pods.create('p', 'sh', '-c', script, volumes=volumes, container={'volumeMounts': mounts})
    assert 'exceeds the limit "1Mi"' in await pods.event('Evicted')


async def test_a_read_only_root_includes_the_files_of_containerd_but_not_that_of_the_kubelet(pods):
    script = 'cd /etc; for f in hosts hostname resolv.conf; do (echo >>$f) 2>&- && echo $f; done; true'
    assert await pods.script(script, container={'securityContext': {'readOnlyRootFilesystem': True}}) == ['hosts']


async def test_dev_shm_has_64_mib_and_runs_no_programs(pods):
    [line] = await pods.script('grep " /dev/shm " /proc/mounts')
    assert {'noexec', 'size=65536k'} <= set(line.split()[3].split(','))


async def test_a_script_without_an_interpreter_line_starts_and_exits(pods):
    await pods.make(CONFIGMAPS, 'c', data={'run': 'echo hello\n'})
    volumes = [{'name': 'c', 'configMap': {'name': 'c', 'defaultMode': 0o755}}]
    await pods.create('p', '/c/run', volumes=volumes, container=mounted(('c', '/c')))
    assert ended(await pods.phase('p', 'Failed')).items() >= {'reason': 'Error', 'exitCode': 1}.items()
    assert await pods.logs('p') == 'exec /c/run: exec format error\n'


async def test_a_binary_variable_arrives_and_a_log_line_loses_its_carriage_return(pods):
    value = hushed('binary').encode() + b'\xff\xfe'
    await pods.make(SECRETS, 's', data={'A': base64.b64encode(value).decode()})
    container = {'envFrom': [{'secretRef': {'name': 's'}}]}
    script = r'printf "%s\r\n" `printf %s "$A" | wc -c`'
    assert await pods.output('p', 'sh', '-c', script, container=container) == f'{len(value)}\n'
