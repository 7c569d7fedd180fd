"""The sequences: commands that users' scripts run without a pause, and what those scripts rely on.

A round gets its number, so that it can tell its own results from those of the round before.
"""

import shlex
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.endurance.everyday.shell import Shell, expect

CHART = shlex.quote(str(Path(__file__).with_name('chart')))
SLEEPER = '--image=busybox -- sleep 86400'
UID = '-o jsonpath={.metadata.uid}'


@dataclass(frozen=True)
class Sequence:
    summary: str
    play: Callable[[Shell, int], None]
    """Runs one round. Raises BrokenExpectation."""
    prepare: Callable[[Shell], None] | None = None
    """Fills a new namespace with what the rounds need."""
    programs: tuple[str, ...] = ('kubectl',)


def create_statefulset(shell: Shell) -> None:
    labels = {'app': 'db'}
    container = {'name': 'main', 'image': 'busybox', 'command': ['sleep', '600']}
    template = {'metadata': {'labels': labels}, 'spec': {'containers': [container]}}
    spec = {'selector': {'matchLabels': labels}, 'template': template}
    shell.create({'apiVersion': 'apps/v1', 'kind': 'StatefulSet', 'metadata': {'name': 'db'}, 'spec': spec})
    shell.run('kubectl wait --for=create pod/db-0')


def delete_replaced_pod(shell: Shell, _number: int) -> None:
    deleted = shell.run(f'kubectl wait --for=condition=Ready pod/db-0 {UID}')
    shell.run('kubectl delete pod db-0')
    found = shell.run(f'kubectl wait --for=create pod/db-0 {UID}')
    expect(found != deleted, 'that the deleted pod is gone')


def describe_ready_pod(shell: Shell, _number: int) -> None:
    shell.run(f'kubectl run web {SLEEPER}')
    shell.run('kubectl wait --for=condition=Ready pod/web')
    events = shell.run('kubectl describe pod web').partition('\nEvents:')[2]
    for reason in ('Scheduled', 'Pulled', 'Created', 'Started'):
        expect(reason in events, f'the Event {reason}')
    shell.run('kubectl delete pod web')


def run_attached(shell: Shell, number: int) -> None:
    output = shell.run(f'kubectl run once --rm -i --restart=Never --image=busybox -- echo round-{number}')
    expect(f'round-{number}' in output, 'the output of the container')


def create_settings(shell: Shell) -> None:
    shell.run('kubectl create configmap settings')


def run_job(shell: Shell, number: int) -> None:
    shell.run(f"""kubectl patch configmap settings -p '{{"data": {{"ROUND": "{number}"}}}}'""")
    container = {
        'name': 'main',
        'image': 'busybox',
        'command': ['printenv', 'ROUND'],
        'envFrom': [{'configMapRef': {'name': 'settings'}}],
    }
    spec = {'template': {'spec': {'restartPolicy': 'Never', 'containers': [container]}}}
    shell.create({'apiVersion': 'batch/v1', 'kind': 'Job', 'metadata': {'name': 'task'}, 'spec': spec})
    shell.run('kubectl wait --for=condition=Complete job/task')
    expect(shell.run('kubectl logs job/task') == str(number), 'the new setting in the log')
    shell.run('kubectl delete job task')


def create_deployment(shell: Shell) -> None:
    shell.run(f'kubectl create deployment web {SLEEPER}')


def roll_out(shell: Shell, number: int) -> None:
    shell.run(f'kubectl set env deployment/web ROUND={number}')
    shell.run('kubectl rollout status deployment/web')
    _expect_one_ready_pod(shell, number)


def _expect_one_ready_pod(shell: Shell, number: int) -> None:
    columns = (
        'ROUND:.spec.containers[0].env[0].value',
        'READY:.status.containerStatuses[0].ready',
        'DELETED:.metadata.deletionTimestamp',
    )
    table = shell.run(f'kubectl get pods -l app=web -o custom-columns={",".join(columns)}')
    staying = [row.split()[:2] for row in table.splitlines() if row.endswith('<none>')]
    expect(staying == [[str(number), 'true']], 'that only one pod stays, which is new and ready')


def scale_to_zero(shell: Shell, _number: int) -> None:
    shell.run('kubectl scale deployment web --replicas=1')
    shell.run('kubectl rollout status deployment/web')
    shell.run('kubectl scale deployment web --replicas=0')
    shell.run('kubectl wait --for=delete pod -l app=web')
    expect(not shell.run('kubectl get pods -o name'), 'that no pod is left')


def create_server_and_client(shell: Shell) -> None:
    container = {'name': 'main', 'image': 'hello', 'readinessProbe': {'tcpSocket': {'port': 8080}, 'periodSeconds': 1}}
    metadata = {'name': 'web', 'labels': {'app': 'web'}}
    shell.create({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': metadata, 'spec': {'containers': [container]}})
    shell.run(f'kubectl run client {SLEEPER}')
    shell.run('kubectl wait --for=condition=Ready pod/web pod/client')


def call_new_service(shell: Shell, _number: int) -> None:
    shell.run('kubectl expose pod web --port=8080')
    request = r'exec 3<>/dev/tcp/web/8080 && printf "GET / HTTP/1.0\r\n\r\n" >&3 && head -1 <&3'
    status = shell.run(f'kubectl exec client -- bash -c {shlex.quote(request)}')
    expect('200' in status, 'an answer through the Service')
    shell.run('kubectl delete service web')


def recreate_namespace(shell: Shell, _number: int) -> None:
    shell.run(f'kubectl delete namespace {shell.namespace}')
    shell.run(f'kubectl create namespace {shell.namespace}')
    shell.run(f'kubectl run web {SLEEPER}')


def use_new_definition(shell: Shell, _number: int) -> None:
    group = f'{shell.namespace}.example.com'
    name = f'widgets.{group}'
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    names = {'plural': 'widgets', 'kind': 'Widget'}
    definition = {
        'apiVersion': 'apiextensions.k8s.io/v1',
        'kind': 'CustomResourceDefinition',
        'metadata': {'name': name},
        'spec': {'group': group, 'scope': 'Namespaced', 'names': names, 'versions': [version]},
    }
    shell.create(definition)
    shell.run(f'kubectl wait --for=condition=Established crd/{name}')
    shell.create({'apiVersion': f'{group}/v1', 'kind': 'Widget', 'metadata': {'name': 'first'}})
    shell.run(f'kubectl delete crd {name}')


def upgrade_release(shell: Shell, number: int) -> None:
    shell.run(f'helm upgrade --install web {CHART} --set round={number}')
    expect(shell.run('kubectl logs job/migrate') == str(number), 'the log of the new hook')


def reinstall_release(shell: Shell, number: int) -> None:
    shell.run(f'helm install web {CHART} --set round={number} --no-hooks --wait')
    _expect_one_ready_pod(shell, number)
    shell.run('helm uninstall web --wait')


WITH_HELM = ('kubectl', 'helm')
SEQUENCES = {
    'statefulset': Sequence('delete a pod that is replaced under its name', delete_replaced_pod, create_statefulset),
    'describe': Sequence('run a pod, wait for it, read its Events', describe_ready_pod),
    'attach': Sequence('read the output of `run --rm -i`', run_attached),
    'job': Sequence('change a ConfigMap, run a Job with it, read the log', run_job, create_settings),
    'rollout': Sequence('change a Deployment, wait for it, list its pods', roll_out, create_deployment),
    'scale': Sequence('scale to one and to zero, wait for the deletion', scale_to_zero, create_deployment),
    'service': Sequence('expose a pod, call it by name from another', call_new_service, create_server_and_client),
    'namespace': Sequence('delete a namespace, create it again, run a pod', recreate_namespace),
    'crd': Sequence('create a CRD, use it, delete it', use_new_definition),
    'helm-upgrade': Sequence('upgrade a release, read the log of its hook', upgrade_release, programs=WITH_HELM),
    'helm-install': Sequence('install and uninstall a release with --wait', reinstall_release, programs=WITH_HELM),
}
