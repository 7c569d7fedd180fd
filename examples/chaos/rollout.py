"""Kill the leading manager and the store's leader during a rollout, and check that it ends as it should.

    python examples/chaos/rollout.py              # in a cluster of its own
    python examples/chaos/rollout.py .kubeling    # in a running one, such as that of the three terminals

Both stay down until the rollout has ended, so the others must finish it. The program fails if they do not.
"""

import contextlib
import json
import sys
from pathlib import Path

from kubeling.testing import LocalCluster, local_cluster

NAME = 'chaos-rollout'
REPLICAS = 4


def deploy(cluster: LocalCluster, version: str, *, pause_s: int) -> None:
    """Apply the Deployment. It replaces one pod at a time, and waits for `pause_s` after each."""
    pod = {
        'metadata': {'labels': {'app': NAME, 'version': version}},
        'spec': {'containers': [{'name': 'hello', 'image': 'py://knode.images.hello:main'}]},
    }
    spec = {
        'replicas': REPLICAS,
        'minReadySeconds': pause_s,
        'strategy': {'rollingUpdate': {'maxSurge': 1, 'maxUnavailable': 0}},
        'selector': {'matchLabels': {'app': NAME}},
        'template': pod,
    }
    deployment = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': {'name': NAME}, 'spec': spec}
    cluster.kctl('apply', '-f', '-', stdin=json.dumps(deployment))


def rolled_out(cluster: LocalCluster) -> list[str]:
    """Wait for the end of the rollout, and return the version of each pod that is not being deleted."""
    cluster.kctl('rollout', 'status', f'deployment/{NAME}', '--timeout=100s')
    pods = json.loads(cluster.kctl('get', 'pods', f'--selector=app={NAME}', '-o', 'json'))['items']
    return [pod['metadata']['labels']['version'] for pod in pods if 'deletionTimestamp' not in pod['metadata']]


def survives(cluster: LocalCluster) -> bool:
    deploy(cluster, 'old', pause_s=0)
    print('pods before:', *rolled_out(cluster))

    deploy(cluster, 'new', pause_s=3)
    manager = cluster.kill('manager-leader')
    member = cluster.kill('store-leader')
    print(f'killed {manager} and {member}')

    versions = rolled_out(cluster)
    roles = cluster.status()['roles']
    print(f'now {roles["manager-leader"]} and {roles["store-leader"]} lead')
    print('pods after:', *versions)
    return versions == ['new'] * REPLICAS


def main(data: str = '') -> bool:
    with contextlib.ExitStack() as stack:
        cluster = LocalCluster(Path(data)) if data else stack.enter_context(local_cluster(stores=3))
        stack.callback(cluster.kctl, 'delete', 'deployment', NAME, '--ignore-not-found')
        stack.callback(cluster.heal)
        return survives(cluster)


if __name__ == '__main__' and not main(*sys.argv[1:]):
    sys.exit('the rollout has left other pods than it should')
