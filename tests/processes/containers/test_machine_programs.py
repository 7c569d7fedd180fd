"""A new cluster runs a program of the machine only after its owner has allowed that, in both sandboxes."""

import json
import os
import re
import shlex

import pytest

from kcore.contracts.programs import HELLO
from tests.lab.localcluster import USUAL_PODS
from tests.support.clusters import LocalCluster
from tests.support.containers.fixtures import ORDINARY

pytestmark = pytest.mark.needs('userns')


def looker(name, image, folder):
    """A pod that looks for the owner's folder in each way in which a pod chooses what runs."""

    def look(way):
        return ['sh', '-c', f'(test -e {folder} && echo {way} seen || echo {way} hidden) > /tmp/{way}']

    container = {
        'name': 'c',
        'image': image,
        'command': ['sh', '-c', f'{shlex.join(look("command"))}; exec sleep 600'],
        'env': [{'name': 'PYTHONPATH', 'value': str(folder)}],
        'lifecycle': {'postStart': {'exec': {'command': look('hook')}}},
        'readinessProbe': {'exec': {'command': look('probe')}, 'periodSeconds': 1},
    }
    spec = {'containers': [container], 'terminationGracePeriodSeconds': 1}
    return json.dumps({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name}, 'spec': spec})


@pytest.mark.timeout(300)
@pytest.mark.parametrize('sandbox', ['namespaces', 'tracing'])
def test_no_image_reaches_the_owners_files_until_the_advised_command_has_run(tmp_path, port_bases, sandbox):
    cluster = LocalCluster(tmp_path / 'cluster', next(port_bases))
    cluster.prefix = ORDINARY if os.geteuid() == 0 else ()
    cluster.settings |= USUAL_PODS
    mine = tmp_path / 'mine'
    mine.mkdir()
    (mine / 'note.py').write_text('print("mine")\n')
    cluster.up('--stores=1', '--nodes=1', f'--sandbox={sandbox}', '--example=hello')
    try:
        assert cluster.get('deployment', 'hello')['status']['availableReplicas']
        for name, image in (('example', HELLO), ('stand-in', 'busybox')):
            cluster.kctl('apply', '-f', '-', stdin=looker(name, image, mine))
            cluster.kctl('wait', f'pod/{name}', '--for=condition=Ready', '--timeout=60s')
            script = 'until [ -s /tmp/command ] && grep -q . /tmp/probe; do sleep 0.1; done; cat /tmp/command /tmp/hook'
            said = cluster.kctl('exec', name, '--', 'sh', '-c', f'{script}; ! grep seen /tmp/probe').stdout
            assert said == 'command hidden\nhook hidden\n'
            imported = cluster.kctl('exec', name, '--', 'python', '-c', 'import note', check=False)
            assert "No module named 'note'" in imported.stderr

        run = ('run', 'cat', '--image=host:/bin/cat', '--restart=Never', '--', str(mine / 'note.py'))
        refused = cluster.kctl(*run, check=False).stderr
        assert 'this cluster runs no programs of the machine' in refused
        assert 'runs no programs' in cluster.kctl('image', 'pull', f'venv:{mine}/note.py', check=False).stderr
        [advised] = re.findall(r'`kctl (cluster restart .*?)`', refused)
        cluster.kctl('create', 'job', 'cat', '--image=host:/bin/cat')
        cluster.kctl('caught-up')
        assert advised in cluster.kctl('why', 'job/cat', check=False).stdout

        cluster.kctl(*shlex.split(advised))
        cluster.kctl(*run)
        cluster.kctl('wait', 'pod/cat', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=60s')
        assert cluster.kctl('logs', 'cat').stdout == 'print("mine")\n'
    finally:
        cluster.down()
