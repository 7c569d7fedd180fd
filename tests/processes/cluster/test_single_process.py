"""`--single-process` with real components and containers."""

import json

import psutil

from kubeling.cluster.directory.processes import wait_for_exit


def test_pods_outlive_the_single_process_and_separate_processes_adopt_them(new_cluster):
    cluster = new_cluster()
    cluster.up('--single-process', '--stores', '1', '--example', 'hello')

    def pid_of(name: str) -> int:
        return json.loads((cluster.data / 'run' / f'{name}.pid').read_text())['pid']

    def containers() -> set[str]:
        pods = json.loads(cluster.kubectl('get', 'pods', '-o', 'json').stdout)['items']
        return {status['containerID'] for pod in pods for status in pod['status']['containerStatuses']}

    [shared] = {pid_of(name) for name in ('store-1', 'api-1', 'manager-1', 'node-1', 'node-2')}
    before = containers()
    lines = cluster.kubectl('get', '--raw', '/api/v1/nodes/node-2/proxy/logs/kubelet.log').stdout.splitlines()
    assert {json.loads(line)['component'] for line in lines} == {'node-2'}
    refused = cluster.kctl('cluster', 'kill', 'node-1', '--data-dir', str(cluster.data), check=False)
    assert 'node-1 cannot get a signal alone' in refused.stderr

    supervisor = psutil.Process(pid_of('supervisor'))
    components = psutil.Process(shared)
    supervisor.suspend()
    assert f'(process {shared}) got SIGKILL' in cluster.kill('components')
    supervisor.kill()
    assert wait_for_exit([supervisor, components], 60) == []
    cluster.up('--no-single-process')
    assert len({pid_of(name) for name in ('store-1', 'api-1', 'node-1', 'node-2')}) == 4
    assert containers() == before
