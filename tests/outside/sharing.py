"""Prints the rows of the table of sharing that a plain pod reaches in the cluster of $KUBECONFIG, as on a real kubelet.

Run it as root on the cluster's only node: `python -m tests.outside.sharing`.
"""

import os
import subprocess

from tests.support.containers.sharing.probe import ROWS
from tests.support.containers.sharing.table import image_with_probe, owner
from tests.support.registry.fixture import LocalRegistry


def main():
    kubectl = ('kubectl', f'--kubeconfig={os.environ["KUBECONFIG"]}')
    with LocalRegistry() as registry, owner() as root:
        pod = ('probe', f'--image={image_with_probe(registry)}', '--restart=Never', '--command')
        subprocess.run([*kubectl, 'run', *pod, '--', 'python3', '/probe.py', root.markers], check=True)
        subprocess.run(
            [*kubectl, 'wait', 'pod/probe', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=2m'], check=True
        )
        reached = root.reached(subprocess.check_output([*kubectl, 'logs', 'probe'], text=True))
        subprocess.run([*kubectl, 'delete', 'pod', 'probe'], check=True)
    print(f'{len(reached)} of {len(ROWS)} rows reach their markers', *sorted(reached), sep='\n')


if __name__ == '__main__':
    main()
