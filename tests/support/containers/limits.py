"""Pods with limits, and programs that read them."""

from kcore.meta.gvk import PODS
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, first, says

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


async def check_limits_usage_and_resize(pods):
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
