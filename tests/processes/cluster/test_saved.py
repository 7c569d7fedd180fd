"""docs/test/saved-clusters.md on real processes: a user with one id saves a cluster whose pod keeps writing."""

import base64
import json
import os
import shlex
import sys

import pytest

from kubeling.cluster.archives.saved import file
from kubeling.testing import Cluster, run
from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster
from tests.support.containers.fixtures import ORDINARY
from tests.support.manual.pages import blocks
from tests.support.manual.shell import replay
from tests.support.paths import ROOT
from tests.support.ports import port_base

pytestmark = pytest.mark.needs('userns')
PAGE = (ROOT / 'docs/test/saved-clusters.md').read_text()
WRITER = """
test -e /a/log && echo $(wc -l < /a/log) $(wc -l < /b/log)
test -e /a/bulk || for v in a b; do head -c 8000000 /dev/urandom > /$v/bulk; done
trap exit TERM
while echo >> /a/log; do echo >> /b/log; sleep 0.01; done
"""


def manifests(image: str) -> str:
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    container = {
        'name': 'db',
        'image': image,
        'imagePullPolicy': 'IfNotPresent',
        'command': ['sh', '-c', WRITER],
        'volumeMounts': [{'name': name, 'mountPath': f'/{name}'} for name in 'ab'],
    }
    volumes = [{'name': name, 'persistentVolumeClaim': {'claimName': name}} for name in 'ab']
    pod = {'containers': [container], 'volumes': volumes, 'securityContext': {'runAsUser': 999}}
    token = {'name': 'token', 'annotations': {'kubernetes.io/service-account.name': 'default'}}
    items = [
        *({'kind': 'PersistentVolumeClaim', 'metadata': {'name': name}, 'spec': claim} for name in 'ab'),
        {'kind': 'Pod', 'metadata': {'name': 'db', 'labels': {'app': 'db'}}, 'spec': pod},
        {'kind': 'Service', 'metadata': {'name': 'db'}, 'spec': {'selector': {'app': 'db'}, 'ports': [{'port': 80}]}},
        {'kind': 'Secret', 'metadata': token, 'type': 'kubernetes.io/service-account-token'},
    ]
    return json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': [{'apiVersion': 'v1', **item} for item in items]})


def token_of(cluster: LocalCluster) -> str:
    text = until_sync(lambda: cluster.kubectl('get', 'secret/token', '-o=jsonpath={.data.token}').stdout)
    return base64.b64decode(text).decode()


def test_the_page_saves_a_busy_cluster_and_starts_copies_of_it(tmp_path, registry, monkeypatch):
    with port_base() as first, port_base() as second:
        original = LocalCluster(tmp_path / '.kubeling', first)
        copy = LocalCluster(tmp_path / 'copy', second)
        original.prefix, original.settings['PYTHONPATH'] = ORDINARY if os.geteuid() == 0 else (), str(ROOT)
        try:
            original.up('--stores=1', '--nodes=1', '--image-sources=catalogue,registry')
            until_sync(lambda: not original.kubectl('get', 'serviceaccount/default', check=False).returncode)
            original.kubectl('apply', '-f', '-', stdin=manifests(registry.image('shell')))
            original.kubectl('wait', '--for=condition=Ready', '--timeout=80s', 'pod/db')
            logs = until_sync(lambda: [*original.data.glob('persistent-volumes/*/data/log')], lambda two: len(two) == 2)
            replay(blocks(PAGE, 'console')[0].join('\n\n'), lambda command: typed(original, copy, command))
            size = logs[0].stat().st_size
            until_sync(lambda: logs[0].stat().st_size > size)
            a, b = map(int, until_sync(lambda: copy.kubectl('logs', 'db').stdout).split())
            assert 0 < b <= a <= b + 1, 'both volumes are from one moment'
            check_strangers(original, copy)
            with file.opened(tmp_path / 'prepared.kubeling') as saved, saved.reading(saved.index.objects) as content:
                text = content.read() + saved.index.model_dump_json().encode()
            assert b'PRIVATE KEY' not in text
            assert base64.b64encode(token_of(original).encode()) not in text
        finally:
            for cluster in (original, copy):
                cluster.kctl('cluster', 'delete', '--yes', f'--data-dir={cluster.data}', check=False)
    monkeypatch.chdir(tmp_path)
    run(example_of_a_test())


async def example_of_a_test() -> None:
    exec(blocks(PAGE, 'python')[0], page := {})
    test = page['test_the_database_is_installed']
    async with Cluster(**test.pytestmark[0].kwargs) as cluster:
        await test(cluster)


def typed(original: LocalCluster, copy: LocalCluster, command: str) -> str:
    """The output of a command of the page, in `original.environment`.

    Only the original's user saves it, and the copy has the test's ports.
    """
    kctl = shlex.join([*(original.prefix if ' save ' in command else ()), sys.executable, '-m', 'kctl'])
    ports = f'--port-base={copy.port_base}' * (' up ' in command)
    return original.run('bash', '-c', f'kctl() {{ {kctl} "$@" {ports}; }}; cd {original.data.parent}\n{command}').stdout


def check_strangers(original: LocalCluster, copy: LocalCluster) -> None:
    """A Service keeps its private address, and each cluster refuses the credentials of the other."""
    addresses = [one.kubectl('get', 'service/db', '-o=jsonpath={.spec.clusterIP}').stdout for one in (original, copy)]
    assert addresses[0] == addresses[1]
    server = f'--server=https://127.0.0.1:{copy.port_base + 3}', f'--certificate-authority={copy.data}/pki/ca.crt'
    for one in (original, copy):
        certificate = f'--client-certificate={one.data}/pki/admin.crt', f'--client-key={one.data}/pki/admin.key'
        for credential in ([f'--token={token_of(one)}'], certificate):
            done = copy.kubectl('--kubeconfig=/dev/null', *server, *credential, 'get', '--raw=/api', check=False)
            assert (done.returncode == 0) == (one is copy), done.stderr
