"""A pod notices nothing of the folder and the shell in which its cluster was started."""

import resource
import socket

import pytest

from kcore.meta.gvk import CONFIGMAPS, PERSISTENTVOLUMECLAIMS
from tests.support.clusters import LocalCluster
from tests.support.conformance.pods import open_world
from tests.support.containers.fixtures import ORDINARY, Pods
from tests.support.containers.isolation import built
from tests.support.containers.volumes import mounted
from tests.support.knode.team_folder import share_with_team
from tests.support.registry.content import Entry

pytestmark = pytest.mark.needs('root', 'userns')

SHELL = """umask 077; trap '' HUP USR1; exec 9</dev/null
ulimit -Sn 1024; ulimit -Ss 16384; ulimit -St 3600; ulimit -Sf 2000000000; ulimit -Sv 60000000; exec "$@"
"""
WITHOUT_UTF8 = {'LC_ALL': 'C', 'PYTHONUTF8': '0', 'PYTHONCOERCECLOCALE': '0'}
SURVEY = """touch /tmp/f /e/f /c/f
ls -ULdn / /implied /tmp/f /e /e/f /c /c/f /m/..data/ | while read mode rest; do echo $mode; done
cat /m/grün; umask; grep -E '^Sig(Blk|Ign)' /proc/self/status; test -e /proc/self/fd/9 && echo open
env | grep -E '^(TZ|LC_ALL|HTTP_PROXY)='; ulimit -Ss; ulimit -St; ulimit -Sf; ulimit -Sv; ulimit -Sn"""


async def test_the_folder_and_the_shell_of_a_start_do_not_reach_a_pod(user, registry, tmp_path, port_bases):
    cluster = LocalCluster(share_with_team(tmp_path) / 'cluster', next(port_bases))
    cluster.prefix = (*(() if user == 'root' else ORDINARY), 'sh', '-c', SHELL, 'sh')
    flags = ('--stores', '1', '--nodes', '1', '--image-sources', 'catalogue,registry')
    with socket.create_server(('127.0.0.1', 0)) as proxy:
        cluster.settings = WITHOUT_UTF8 | {
            'TZ': 'Asia/Tokyo',
            'HTTP_PROXY': f'http://127.0.0.1:{proxy.getsockname()[1]}',
        }
        cluster.printed = cluster.up(*flags, '--sandbox', 'tracing' if user == 'traced' else 'auto').stderr
        try:
            async with open_world(cluster) as world:
                pods = Pods(world, cluster, registry)
                assert pods.is_traced == (user == 'traced'), cluster.printed
                await _check_image(pods)
                assert await pods.script('echo "[$TZ$LC_ALL$HTTP_PROXY]"', 'q', image='docker.io/busybox') == ['[]']
        finally:
            cluster.kctl('cluster', 'delete', '--yes', '--data-dir', str(cluster.data))
    assert not cluster.data.exists()


async def _check_image(pods):
    await pods.make(CONFIGMAPS, 'm', data={'k': 'green\n'})
    request = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=request)
    volumes = [
        {'name': 'e', 'emptyDir': {}},
        {'name': 'c', 'persistentVolumeClaim': {'claimName': 'c'}},
        {'name': 'm', 'configMap': {'name': 'm', 'items': [{'key': 'k', 'path': 'grün'}]}},
    ]
    lines = await pods.script(
        SURVEY,
        image=built(pods, [Entry('implied/file', b'')]),
        volumes=volumes,
        container=mounted(('e', '/e'), ('c', '/c'), ('m', '/m')),
        securityContext={'runAsUser': 1000},
    )
    directory, file, volume = 'drwxr-xr-x', '-rw-r--r--', 'drwxrwxrwx'
    assert lines == [
        *(directory, directory, file, volume, file, volume, file, directory),
        *('green', '0022', f'SigBlk:\t{0:016}', f'SigIgn:\t{0:016}'),
        *(
            '8192',
            'unlimited',
            'unlimited',
            'unlimited',
            str(min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 1 << 20)),
        ),
    ]
