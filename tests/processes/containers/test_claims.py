"""Claims of directories in real containers. `tests/processes/storage` has the long form."""

from pathlib import Path

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS
from tests.support.containers.loop_devices import CLAIMED, claim
from tests.support.containers.volumes import mounted


async def test_what_a_pod_wrote_is_read_from_its_claim_and_from_a_clone(pods):
    async def run(name, claim_name, script):
        return await pods.script(
            script,
            name,
            securityContext={'runAsUser': 1000, 'fsGroup': 2000},
            volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': claim_name}}],
            container={'volumeMounts': [{'name': 'v', 'mountPath': '/data'}]},
        )

    spec = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    await pods.make(PERSISTENTVOLUMECLAIMS, 'first', spec=spec)
    assert await run('writer', 'first', 'echo kept > /data/file') == []
    source = {'kind': 'PersistentVolumeClaim', 'name': 'first'}
    await pods.make(PERSISTENTVOLUMECLAIMS, 'clone', spec=spec | {'dataSource': source})
    assert await run('changer', 'clone', 'cat /data/file; echo changed > /data/file') == ['kept']
    assert await run('reader', 'first', 'cat /data/file') == ['kept']


async def test_the_mount_options_of_a_local_directory_apply_or_get_a_warning(pods):
    program = Path(pods.host_path(), 'program')
    program.write_text('#!/bin/sh\n')
    for path in (program, program.parent):
        path.chmod(0o777)
    await claim(
        pods, 'Filesystem', local={'path': str(program.parent)}, mountOptions=['ro,noexec', 'nosuid', 'noatime']
    )
    script = '/v/program 2>&- || echo refused; rm /v/program 2>&-; ls /v; grep " /v " /proc/mounts'
    *lines, mount = await pods.script(script, container=mounted(('v', '/v')), **CLAIMED)
    assert lines == ['refused', 'program']
    assert pods.is_traced or 'nosuid' in mount
    ignored = await pods.event('MountOptionsIgnored')
    assert ignored.endswith('volume "v": noatime, nosuid' if pods.is_traced else 'volume "v": noatime')
