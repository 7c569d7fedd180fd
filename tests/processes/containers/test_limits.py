"""Programs read their limits, with and without control groups."""

from pathlib import Path

import pytest

from kcore.meta.gvk import PODS
from kcore.meta.objects import is_pod_finished, uid_of
from knode.runtime.limit_files import UNLIMITED
from knode.runtime.shim.state import STATE_FILE, latest
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, ended, first
from tests.support.containers.limits import HEAP, READ, RESIZED, check_limits_usage_and_resize, limited
from tests.support.containers.volumes import host_paths, mounted


async def test_a_container_reads_its_limits_its_usage_and_a_resize(pods):
    await check_limits_usage_and_resize(pods)


async def test_a_best_effort_container_reads_its_usage_no_limits_and_the_lowest_weight(pods):
    await pods.idle()
    assert pods.sh('p', f'{READ} limits; show cpu cpu.weight cpu.shares').split() in (
        ['max', 'max', '1'],
        [str(UNLIMITED), '-1', '2'],
    )
    used = await until(lambda: int(pods.sh('p', f'{READ} used')), **PATIENTLY)
    assert used < 32 << 20


async def test_a_container_on_the_machines_network_has_the_other_directories_of_sys_fs(pods):
    found = await pods.script('ls /sys/fs', hostNetwork=True, container=limited('64Mi', '1'))
    assert sorted(found) == sorted(path.name for path in Path('/sys/fs').iterdir())


async def test_a_container_reads_the_first_limits_that_a_resize_gives_it(pods):
    await pods.idle(container={'resources': {'requests': {'memory': '32Mi'}}})
    resources = {'limits': RESIZED, 'requests': {'memory': '32Mi', 'cpu': '100m'}}
    change = {'spec': {'containers': [{'name': 'c', 'resources': resources}]}}
    await pods.client.patch(PODS, 'p', change, pods.namespace, kind='strategic', subresource='resize')
    await pods.until('p', lambda p: first(p).get('resources', {}).get('limits') == RESIZED)
    assert pods.sh('p', f'{READ} limits') == f'{128 << 20} 50000'


async def test_a_container_reads_the_limits_of_its_pod_and_their_resize(pods):
    init = {'name': 'i', 'image': pods.registry.image('shell'), 'command': ['true']}
    await pods.idle(initContainers=[init], **limited('256Mi', '1'))
    assert pods.sh('p', f'{READ} limits') == f'{256 << 20} 100000'
    change = {'spec': {'resources': dict.fromkeys(('limits', 'requests'), RESIZED)}}
    await pods.client.patch(PODS, 'p', change, pods.namespace, kind='strategic', subresource='resize')
    await pods.until('p', lambda p: p['status']['resources'].get('limits') == RESIZED)
    assert pods.sh('p', f'{READ} limits') == f'{128 << 20} 50000'


@pytest.mark.needs('root', 'cgroups')
async def test_the_kernel_limits_the_memory_of_a_pods_containers_together(pods):
    hold = {
        'image': pods.registry.image('shell'),
        'command': ['sh', '-c', 'mkfifo /f; exec dd if=/dev/zero bs=40M 1<>/f'],
    }
    await pods.create('p', containers=[{'name': name, **hold} for name in 'ab'], **limited('64Mi', '1'))
    await pods.until('p', lambda p: 'OOMKilled' in str(p['status']))


@pytest.mark.needs('root', 'cgroups')
@pytest.mark.parametrize('user', ['root'], indirect=True)
async def test_a_container_whose_child_was_killed_for_memory_is_oom_killed_although_the_agent_was_away(pods):
    place = Path(pods.host_path())
    hungry = 'dd if=/dev/zero of=/dev/null bs=200M count=1'
    more = {'volumes': host_paths(v=str(place)), 'container': limited('40Mi', '1') | mounted(('v', '/v'))}
    await pods.create('at-once', 'sh', '-c', f'{hungry}; exit 0', **more)
    assert ended(await pods.until('at-once', is_pod_finished))['reason'] == 'OOMKilled'

    script = f'until [ -e /v/go ]; do sleep 0.1; done; {hungry}; exit 255'
    await pods.create('unseen', 'sh', '-c', script, **more)
    pod = await pods.running('unseen')
    node = pod['spec']['nodeName']
    pods.machine.kill(node, 'STOP')
    (place / 'go').touch()
    state = pods.machine.data / node / 'pods' / uid_of(pod) / STATE_FILE
    await until(lambda: latest(state.read_bytes())['containers'][0]['finished_ns'], **PATIENTLY)
    pods.machine.kill(node)
    end = ended(await pods.phase('unseen', 'Failed'))
    assert (end['reason'], end['exitCode']) in {('OOMKilled', 255), ('OOMKilled', 137)}  # cgroup v2 kills all


async def test_a_container_on_the_machines_network_reads_its_limits_and_cannot_change_them(pods):
    change = 'for f in memory.max memory.limit_in_bytes; do echo 1 >$(group memory)/$f; done 2>&-'
    script = f'{READ} {change}; limits; ls -d /sys/class/net/lo'
    found = await pods.script(script, hostNetwork=True, container=limited('64Mi', '1'))
    assert found == [f'{64 << 20} 100000', '/sys/class/net/lo']


async def test_a_program_of_the_machine_reads_its_limit_at_the_usual_path(pods):
    script = 'cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes 2>&-'
    assert await pods.script(script, image='host:/bin/sh', container=limited('64Mi', '1')) == [str(64 << 20)]


@pytest.mark.needs('root', 'cgroups')
async def test_a_container_in_a_control_group_does_not_swap(pods):
    assert 'enforced by control groups' in pods.machine.printed
    script = 'cd /sys/fs/cgroup; cat memory.swap.max memory/*.swappiness 2>&-'
    assert await pods.script(script, container=limited('32Mi', '1')) == ['0']


@pytest.mark.needs('java')
async def test_java_takes_a_quarter_of_its_memory_limit_as_its_heap(pods):
    volumes = [{'name': name, 'hostPath': {'path': f'/{name}'}} for name in ('usr', 'etc')]
    mounts = [{'name': v['name'], 'mountPath': v['hostPath']['path'], 'readOnly': True} for v in volumes]
    [line] = await pods.script(HEAP, volumes=volumes, container=limited('512Mi', '1') | {'volumeMounts': mounts})
    assert int(line.split()[3]) == 128 << 20
