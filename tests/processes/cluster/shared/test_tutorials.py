"""What tutorials do with nodes, the API and files, on a machine that has only `kctl`."""

import json
import os
import urllib.request

import pytest

from tests.lab.localcluster import KCTL
from tests.lab.waiting import until_sync
from tests.support.kctl.verbs.like_kubectl.proxies import started
from tests.support.paths import ROOT


@pytest.fixture
def kctl(cluster, namespace, tmp_path, monkeypatch):
    monkeypatch.setitem(cluster.settings, 'PATH', str(tmp_path / 'no-programs'))
    return lambda *words, **how: cluster.kctl('-n', namespace, *words, **how)


@pytest.fixture
def nodes(cluster):
    """Two nodes, which the other tests get back as they were."""
    first, second = (node['metadata']['name'] for node in cluster.get('nodes')['items'])
    yield first, second
    for name in (first, second):
        cluster.kctl('patch', 'node', name, '-p', '{"spec": {"unschedulable": null, "taints": null}}')


def test_a_node_is_tainted_drained_within_a_budget_and_uncordoned(cluster, kctl, namespace, nodes):
    def placed():
        pods = cluster.get('pods', '-n', namespace)['items']
        return [pod['spec'].get('nodeName') for pod in pods]

    def await_budget(allowed):
        kctl('wait', 'pdb/hello', f'--for=jsonpath={{.status.disruptionsAllowed}}={allowed}', '--timeout=60s')

    full, empty = nodes
    everywhere = kctl('taint', 'nodes', '--all', 'tried:NoExecute', '--dry-run=server')
    assert everywhere.stdout.splitlines() == [f'node/{name} tainted (server dry run)' for name in nodes]
    assert kctl('taint', 'node', empty, 'kept=free:NoSchedule').stdout == f'node/{empty} tainted\n'
    kctl('caught-up')
    kctl('apply', '-f', str(ROOT / 'examples' / 'hello.yaml'))
    kctl('patch', 'deploy/hello', '-p', json.dumps({'spec': {'template': {'metadata': {'labels': {'is': 'drained'}}}}}))
    kctl('rollout', 'status', 'deploy/hello', '--timeout=60s')
    until_sync(lambda: placed() == [full, full])
    kctl('create', 'pdb', 'hello', '--selector=app=hello', '--min-available=1')
    await_budget(1)

    # The selector spares the pods of other tests. The first pod's successor has no node, so the second must stay.
    drain = ('drain', full, '--pod-selector=is=drained')
    held = kctl(*drain, '--timeout=2s', check=False)
    assert held.returncode == 1
    assert "would violate the pod's disruption budget" in held.stderr
    until_sync(lambda: sorted(placed(), key=str) == [None, full])

    kctl('taint', 'node', empty, 'kept-')
    assert kctl(*drain, '--timeout=60s').stdout.endswith(f' evicted\nnode/{full} drained\n')
    assert full not in placed()
    assert 'SuccessfulCreate' in kctl('events').stdout
    assert kctl('uncordon', full).stdout == f'node/{full} uncordoned\n'


def test_the_api_is_read_and_watched_through_the_proxy(cluster, kctl, namespace):
    with started([*KCTL, 'proxy', '--port=0'], cluster.environment | {'PWD': str(ROOT)}) as (_, address):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f'http://{address}/api/v1/namespaces/{namespace}', timeout=60) as answer:
            assert json.load(answer)['metadata']['name'] == namespace
        with direct.open(
            f'http://{address}/api/v1/namespaces/{namespace}/resourcequotas?watch=true', timeout=60
        ) as watch:
            kctl('create', 'quota', 'later', '--hard=secrets=9')
            assert json.loads(watch.readline())['object']['metadata']['name'] == 'later'


def test_a_folder_is_copied_into_a_pod_and_back(kctl, namespace, tmp_path):
    files = {'a.txt': b'text', 'empty': b'', 'deep/er/large.bin': os.urandom(3 << 20)}
    for name, content in files.items():
        (tmp_path / 'site' / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / 'site' / name).write_bytes(content)
    kctl('caught-up')
    kctl('run', 'box', '--image=busybox', '--', 'sleep', '3600')
    kctl('wait', 'pod/box', '--for=condition=Ready', '--timeout=60s')

    kctl('cp', str(tmp_path / 'site'), 'box:.')
    assert kctl('exec', 'box', '--', 'cat', 'site/a.txt').stdout == 'text'
    kctl('cp', f'{namespace}/box:site', str(back := tmp_path / 'back'))
    assert {str(path.relative_to(back)): path.read_bytes() for path in back.rglob('*') if path.is_file()} == files

    missing = kctl('cp', 'box:nosuch', str(tmp_path / 'nosuch'), check=False)
    assert missing.returncode != 0
    assert 'No such file' in missing.stderr
    assert kctl('cp', 'box:site', str(back / 'a.txt'), check=False).stderr.startswith('error: cannot write')
