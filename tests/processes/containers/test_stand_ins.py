"""With default settings a pod runs its image or waits, and a stand-in that is asked for sees none of your files."""

import os
import re
import shlex

import pytest

from tests.support.clusters import LocalCluster
from tests.support.containers.fixtures import ORDINARY

pytestmark = pytest.mark.needs('userns')

UNREACHABLE = {'KUBELING_IMAGE_SOURCES': '', 'KNODE_STAND_IN_FILES': '', 'HTTPS_PROXY': 'http://127.0.0.1:9'}
"""The default settings, with a closed port in the way to every registry."""


@pytest.mark.parametrize('sandbox', ['namespaces', 'tracing'])
def test_a_pod_waits_until_the_advised_command_gives_it_a_confined_stand_in(tmp_path, port_bases, sandbox):
    cluster = LocalCluster(tmp_path / 'cluster', next(port_bases))
    cluster.prefix = ORDINARY if os.geteuid() == 0 else ()
    cluster.settings |= UNREACHABLE
    mine = tmp_path / 'mine'
    mine.touch(0o600)
    cluster.up('--stores=1', '--nodes=1', f'--sandbox={sandbox}')
    try:
        script = f'test -e {mine} && echo seen || echo hidden'
        cluster.kctl('run', 'p', '--image=alpine:3.19', '--restart=Never', '--', 'sh', '-c', script)
        waits = '--for=jsonpath={.status.containerStatuses[0].state.waiting.reason}=ImagePullBackOff'
        cluster.kctl('wait', 'pod/p', waits, '--timeout=60s')
        why = cluster.kctl('why', 'pod/p', check=False).stdout
        assert 'kctl image load' in why
        assert '--image-sources catalogue' in why
        [advised] = re.findall(r'`kctl (annotate .*?)`', why)
        cluster.kctl(*shlex.split(advised))
        cluster.kctl('wait', 'pod/p', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=60s')
        assert cluster.kctl('logs', 'p').stdout == 'hidden\n'
    finally:
        cluster.down()
