"""Programs read their limits, with and without control groups."""

from __future__ import annotations

import pytest

from kcore.meta.gvk import PODS
from tests.conformance.pods import PATIENTLY, first, says
from tests.support.waiting import until

pytestmark = pytest.mark.e2e

READ = """
group() {
    while read -r _ _ _ root at rest; do
        case "$rest," in *' - cgroup2 '* | *' - cgroup '*",$1,"*) [ "$root" = / ] && echo "$at"; return;; esac
    done </proc/self/mountinfo
}
show() { cd "$(group "$1")" && { cat "$2" || cat "$3"; } 2>&- | { read -r value _; echo "$value"; }; }
limits() { echo $(show memory memory.max memory.limit_in_bytes) $(show cpu cpu.max cpu.cfs_quota_us); }
used() { show memory memory.current memory.usage_in_bytes; }
"""
"""Shell functions that find the files as Java does: through the first fitting mount, whose root must be the group."""
HEAP = 'java -XX:+PrintFlagsFinal -version 2>/dev/null | grep " MaxHeapSize"'
RESIZED = {'memory': '128Mi', 'cpu': '500m'}


def limited(memory, cpu):
    return {'resources': {'limits': {'memory': memory, 'cpu': cpu}}}


async def test_a_container_reads_its_limits_its_usage_and_a_resize(pods):
    await pods.create(
        'p', 'sh', '-c', f'{READ} limits; trap exit TERM; sleep 600 & wait', container=limited('64Mi', '1')
    )
    await pods.running('p')
    assert await says(pods, 'p', '\n') == f'{64 << 20} 100000\n'

    change = {'spec': {'containers': [{'name': 'c', 'resources': dict.fromkeys(('limits', 'requests'), RESIZED)}]}}
    await pods.client.patch(PODS, 'p', change, pods.namespace, kind='strategic', subresource='resize')
    await pods.until('p', lambda p: first(p).get('resources', {}).get('limits') == RESIZED)

    def read():
        return [int(word) for word in pods.sh('p', f'{READ} limits; used').split()]

    memory, cpu, used = await until(read, lambda found: found[2], **PATIENTLY)
    assert (memory, cpu) == (128 << 20, 50000)
    assert used < 32 << 20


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
