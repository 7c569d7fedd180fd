"""Starts from a saved cluster that unpack its files for real pods."""

import os
import subprocess
import sys

import pytest

from tests.lab.localcluster import OFFLINE, OFFLINE_NODE
from tests.support.kubeling.cluster.archives.saved.craft import EXAMPLE, Craft


@pytest.mark.needs('userns')
@pytest.mark.kubeling(from_file=EXAMPLE, pods='process', nodes=1, settings={'node': OFFLINE_NODE})
async def test_process_pods_get_the_volumes_and_images_of_the_file(cluster):
    await cluster.kubectl('rollout', 'status', 'deployment/web')
    (volume,) = await cluster.list('persistentvolumes')
    assert os.readlink(f'{volume["spec"]["local"]["path"]}/link') == 'db/table'
    await cluster.eventually('node/node-1', lambda node: 'library/example:1' in str(node['status'].get('images')))
    await cluster.eventually('endpoints/web', lambda found: 'addresses' in (found.get('subsets') or [{}])[0])


def test_a_file_that_is_refused_while_it_is_unpacked_leaves_nothing(tmp_path, base):
    (craft := Craft()).one('pods')['spec']['hostPID'] = True
    path = craft.write(tmp_path / 'x.kubeling')
    argv = ['cluster', 'up', '--with-parent', f'--from={path}', f'--data-dir={tmp_path}/new', f'--port-base={base}']
    environment = {**os.environ, **OFFLINE, 'HOME': str(tmp_path)}
    done = subprocess.run(
        [sys.executable, '-m', 'kctl', *argv], env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 1, done.stderr
    assert done.stderr.count('\n') == 1, done.stderr
    assert 'needs your consent' in done.stderr, done.stderr
    assert sorted(os.listdir(tmp_path)) == ['.local', 'x.kubeling']
    left = {file.parent.name for file in (tmp_path / '.local').rglob('*') if file.is_file()}
    assert left == {'started'}, 'only the record of the directory stays, until the next start'
