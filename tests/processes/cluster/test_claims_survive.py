"""A file in each kind of claim, through an upgrade, fewer nodes, a backup, a takeover and a saved cluster."""

import json
import re
from functools import partial

import pytest

from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.support.kubeling.cluster.archives.hand_made import volume
from tests.support.registry.archives import docker_save
from tests.support.registry.content import tar
from tests.support.registry.recipes import shell
from tests.support.releases import check_out

pytestmark = [pytest.mark.timeout(600), pytest.mark.needs('lab', 'history')]

IMAGE = '127.0.0.1:9/shell:1'
FILES = {
    'roaming': {'shared': '/shared/value', 'directory': '/directory/value', 'file': '/file'},
    'pinned': {'provisioned': '/provisioned/value', 'local': '/local/value'},
}
"""For each Deployment, the file in each of its claims. The claims of `pinned` are tied to node-2."""
SOURCES = {
    'directory': {'hostPath': {'path': '/mnt/data'}},
    'file': {'hostPath': {'path': '/srv/db.sqlite', 'type': 'FileOrCreate'}},
    'local': {'local': {'path': '/mnt/disk'}, 'nodeAffinity': volume('', '', on='node-2')['spec']['nodeAffinity']},
}


def pod_spec(command, volumes, **more):
    mounts = [{'name': name, 'mountPath': f'/{name}'} for name in volumes]
    container = {'name': 'c', 'image': IMAGE, 'command': ['sh', '-c', command], 'volumeMounts': mounts}
    listed = [{'name': name, **source} for name, source in volumes.items()]
    return {'containers': [container], 'volumes': listed, 'terminationGracePeriodSeconds': 1, **more}


def manifests():
    """A pod prepares the disk of the `local` volume. It also writes a file of its node, which is in no claim."""
    prepare = pod_spec('mkdir /mnt/disk; touch /mnt/own', {'mnt': {'hostPath': {'path': '/mnt'}}}, nodeName='node-2')
    yield {'kind': 'Pod', 'metadata': {'name': 'prepare'}, 'spec': prepare | {'restartPolicy': 'Never'}}
    for name, files in FILES.items():
        for claim in files:
            modes = {'accessModes': ['ReadWriteMany' if claim == 'shared' else 'ReadWriteOnce']}
            spec = modes | {'resources': {'requests': {'storage': '10Mi'}}}
            if claim in SOURCES:
                spec |= {'volumeName': claim, 'storageClassName': ''}
                persistent = modes | SOURCES[claim] | {'capacity': {'storage': '10Mi'}}
                yield {'kind': 'PersistentVolume', 'metadata': {'name': claim}, 'spec': persistent}
            yield {'kind': 'PersistentVolumeClaim', 'metadata': {'name': claim}, 'spec': spec}
        volumes = {claim: {'persistentVolumeClaim': {'claimName': claim}} for claim in files}
        template = {'metadata': {'labels': {'app': name}}, 'spec': pod_spec('sleep 600', volumes)}
        spec = {'selector': {'matchLabels': {'app': name}}, 'template': template}
        yield {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': {'name': name}, 'spec': spec}


def run_in(kctl, deployment, script):
    """The output of a script in a Deployment's pod, once that runs."""
    command = partial(kctl, 'exec', f'deployment/{deployment}', '--', 'sh', '-c', f'{script}; echo ended', check=False)
    return until(f'a pod of {deployment}', lambda: 'ended' in (output := command()) and output)


def assert_files(kctl, *deployments):
    for deployment in deployments:
        for claim, file in FILES[deployment].items():
            found = run_in(kctl, deployment, f'ls -ln {file}; cat {file}')
            assert re.match(rf'-rw-r-----\S* 1 999 998 .*\nin {claim}\n', found), found


@pytest.mark.parametrize('sandbox', ['namespaces', pytest.param('tracing', marks=pytest.mark.repetition)])
def test_a_file_in_each_kind_of_claim_keeps_its_owner_and_mode(tmp_path, sandbox):
    check_out('0.9.0', tmp_path / 'released')
    image = tmp_path / 'image.tar'
    image.write_bytes(tar(docker_save([IMAGE], shell()[0], Env=['PATH=/usr/bin:/bin'])))
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab, {'KUBELING_BACKUP_PASSPHRASE': 'secret', 'KNODE_SANDBOX': sandbox})
        machine = lab.machine()
        kctl = partial(cluster.kctl, machine)

        def of(directory):
            return partial(kctl, env={'KUBECONFIG': f'{machine.home}/{directory}/kubeconfig'})

        released = partial(kctl, env={'PYTHONPATH': str(tmp_path / 'released')})
        released('cluster', 'up', '--stores=1', '--pod-network=private')
        released('image', 'load', str(image))
        released('cordon', 'node-1')
        items = [{'apiVersion': 'v1', **item} for item in manifests()]
        released('create', '-f-', input=json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': items}))
        for deployment, files in FILES.items():
            steps = (f'echo in {claim} >{f}; chown 999:998 {f}; chmod 640 {f}' for claim, f in files.items())
            assert run_in(released, deployment, '; '.join(steps)) == 'ended\n'
        released('uncordon', 'node-1')
        released('cluster', 'down')

        assert 'bound to them: default/local, default/provisioned.' in kctl('cluster', 'up', '--nodes=1')
        kctl('delete', 'node', 'node-2')
        kctl('delete', 'pods', '--all', '--force')
        assert_files(kctl, 'roaming')
        assert kctl('get', 'pods', '-lapp=pinned', '-o=jsonpath={..phase}') == 'Pending'
        assert 'and 5 volumes' in kctl('backup', 'backup')
        assert '5 volumes' in kctl('cluster', 'save', 'saved')
        kctl('cluster', 'delete', '--yes')

        kctl('cluster', 'up', '--from=saved', '--trust', '--nodes=2', '--data-dir=copy')
        assert_files(of('copy'), *FILES)
        kctl('cluster', 'down', '--data-dir=copy')

        assert 'restored, with 5 volumes' in kctl('restore', 'backup', '--data-dir=restored')
        cluster.start(machine, 'kctl', 'server', '--data-dir=restored')
        assert 'took over' in cluster.ready(machine)
        of('restored')('image', 'load', str(image))
        assert_files(of('restored'), *FILES)
        assert not [*machine.home.glob('**/node-*/root/mnt/own')]
