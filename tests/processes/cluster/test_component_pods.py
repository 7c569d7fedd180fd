"""`--component-pods`: the components appear in kube-system as mirror pods."""

from tests.lab.waiting import until_sync


def test_components_are_pods_with_their_restarts_and_logs_until_the_flag_is_taken_back(new_cluster):
    cluster = new_cluster()
    cluster.up('--stores', '1', '--component-pods')

    def restarts() -> dict[str, int]:
        pods = cluster.get('pods', '-n', 'kube-system')['items']
        statuses = {p['metadata']['name']: p['status'].get('containerStatuses', [{}])[0] for p in pods}
        return {name: status['restartCount'] if status.get('ready') else -1 for name, status in statuses.items()}

    def logs(*flags: str, check: bool = True):
        return cluster.kubectl('-n', 'kube-system', 'logs', 'kube-apiserver-node-1', *flags, check=check)

    names = ('kstore', 'kube-apiserver', 'kube-controller-manager', 'kube-controller-manager-2', 'knode')
    expected = dict.fromkeys([*(f'{name}-node-1' for name in names), 'knode-node-2'], 0)
    until_sync(lambda: restarts() == expected)
    cluster.kill('api-1')
    until_sync(lambda: logs('--previous', check=False).returncode == 0)
    cluster.kill('node-2')
    until_sync(lambda: restarts() == expected | {'kube-apiserver-node-1': 1, 'knode-node-2': 1})
    [status] = cluster.get('pod', '-n', 'kube-system', 'kube-apiserver-node-1')['status']['containerStatuses']
    assert status['lastState']['terminated']['exitCode'] == 137

    previous = logs('--previous').stdout
    latest = logs().stdout
    assert previous.count('"serving"') == latest.count('"serving"') == 1
    assert (cluster.data / 'logs' / 'api-1.log').read_text().startswith(previous + latest)
    assert 'Forbidden' in logs('--as', 'stranger', check=False).stderr

    cluster.down()
    cluster.up('--no-component-pods')
    until_sync(lambda: not restarts())
