"""The load of the churn: rounds of kubectl in which a small application is deployed, used, rolled out and deleted.

Each round has names of its own, so whatever a component keeps by name grows. Two pods last through all rounds, so
whatever it keeps for each command, probe or connection of a pod grows too.
"""

import contextlib
import http.client
import json
import re
from typing import Any

from kcore.meta.objects import Obj
from tests.endurance.everyday.shell import BrokenExpectation, Shell, expect

PODS_PER_ROUND = 7
"""Two of the Deployment, two of its rollout, one of the Job, one that crashes, and one whose image does not exist."""
FETCH = 'curl --silent --show-error --fail --max-time 10 --retry 10 --retry-delay 1 --retry-all-errors'
"""It retries, because an agent may learn of a Service's endpoints later than kubectl does."""


def _object(api_version: str, kind: str, name: str, **fields: Any) -> Obj:
    return {'apiVersion': api_version, 'kind': kind, 'metadata': {'name': name}, **fields}


def _list(*items: Obj) -> Obj:
    return {'apiVersion': 'v1', 'kind': 'List', 'items': list(items)}


def _pod_spec(image: str, **container: Any) -> Obj:
    return {'terminationGracePeriodSeconds': 1, 'containers': [{'name': 'main', 'image': image, **container}]}


def _script(script: str, **container: Any) -> Obj:
    return _pod_spec('busybox', command=['sh', '-c', script], **container)


def _server(name: str) -> list[Obj]:
    """A Deployment with a probe, limits and three kinds of volumes, and its Service."""
    volumes: list[Obj] = [
        {'name': 'settings', 'configMap': {'name': name}},
        {'name': 'keys', 'secret': {'secretName': name}},
        {'name': 'scratch', 'emptyDir': {}},
    ]
    spec = _pod_spec(
        'nginx',
        readinessProbe={'httpGet': {'port': 80}, 'periodSeconds': 1},
        resources={'limits': {'memory': '200Mi'}},
        volumeMounts=[{'name': volume['name'], 'mountPath': f'/mnt/{volume["name"]}'} for volume in volumes],
    )
    labels = {'app': name}
    deployment = {
        'replicas': 2,
        'selector': {'matchLabels': labels},
        'strategy': {'rollingUpdate': {'maxSurge': 2}},
        'template': {'metadata': {'labels': labels}, 'spec': spec | {'volumes': volumes}},
    }
    return [
        _object('v1', 'ConfigMap', name, data={'name': name}),
        _object('v1', 'Secret', name, stringData={'name': name}),
        _object('apps/v1', 'Deployment', name, spec=deployment),
        _object('v1', 'Service', name, spec={'selector': labels, 'ports': [{'port': 80}]}),
    ]


def _job(name: str) -> list[Obj]:
    """A Job that writes to its log and to a claim."""
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    spec = _script('seq 2000 | tee /mnt/data/numbers', volumeMounts=[{'name': 'data', 'mountPath': '/mnt/data'}])
    spec |= {'restartPolicy': 'Never', 'volumes': [{'name': 'data', 'persistentVolumeClaim': {'claimName': name}}]}
    return [
        _object('v1', 'PersistentVolumeClaim', name, spec=claim),
        _object('batch/v1', 'Job', name, spec={'template': {'spec': spec}}),
    ]


def _definition(group: str) -> Obj:
    """A CustomResourceDefinition with a default, a pattern, a CEL rule and a column."""
    spec = {
        'type': 'object',
        'properties': {'size': {'type': 'integer', 'default': 1}, 'owner': {'type': 'string', 'pattern': group}},
        'x-kubernetes-validations': [{'rule': 'self.size > 0', 'message': f'{group} needs a size'}],
    }
    version = {
        'name': 'v1',
        'served': True,
        'storage': True,
        'schema': {'openAPIV3Schema': {'type': 'object', 'properties': {'spec': spec}}},
        'additionalPrinterColumns': [{'name': 'Size', 'type': 'integer', 'jsonPath': '.spec.size'}],
    }
    names = {'kind': 'Widget', 'plural': 'widgets'}
    definition = {'group': group, 'scope': 'Namespaced', 'names': names, 'versions': [version]}
    return _object('apiextensions.k8s.io/v1', 'CustomResourceDefinition', f'widgets.{group}', spec=definition)


def _use_new_kind(shell: Shell, group: str) -> None:
    shell.create(_definition(group))
    try:
        # kubectl fails if it sees a definition before its first condition, also on Kubernetes.
        shell.run(
            f'kubectl wait --for=jsonpath={{.status.acceptedNames.kind}}=Widget crd/widgets.{group} --timeout=-1s'
        )
        shell.run(f'kubectl wait --for=condition=Established crd/widgets.{group} --timeout=-1s')
        widget = _object(f'{group}/v1', 'Widget', 'first', spec={'owner': group})
        shell.run('kubectl apply --server-side -f -', json.dumps(widget))
        with shell.started(f'kubectl get --watch --no-headers widgets.{group}') as line:
            expect(line.split() == ['first', '1'], 'the widget with its default size')
    finally:
        shell.run(f'kubectl delete crd/widgets.{group}')


def begin(shell: Shell) -> None:
    """Start the lasting pods, one on each node, in the namespace `default`."""
    probe = {'exec': {'command': ['true']}, 'periodSeconds': 5, 'timeoutSeconds': 30}
    spec = _script('echo started; exec sleep infinity', readinessProbe=probe)
    for node in (1, 2):
        shell.create(_object('v1', 'Pod', f'client-{node}', spec=spec | {'nodeName': f'node-{node}'}))
    shell.run('kubectl wait --for=condition=Ready pod --all --timeout=-1s')


def play_round(shell: Shell, number: int) -> None:
    """Play one round in the shell's namespace, which it creates and deletes. Raises BrokenExpectation."""
    web = f'web-{number}'
    job = f'job-{number}'
    client = f'--namespace=default client-{number % 2 + 1}'
    shell.run(f'kubectl create namespace {shell.namespace}')
    try:
        crashing = _object('v1', 'Pod', f'crashing-{number}', spec=_script('echo failed; exit 1'))
        unpullable = _object('v1', 'Pod', f'unpullable-{number}', spec=_pod_spec(f'missing:{number}'))
        shell.create(_list(*_server(web), *_job(job), crashing, unpullable))
        _use_new_kind(shell, f'round-{number}.example.com')
        shell.run(f'kubectl rollout status deployment/{web}')
        page = shell.run(f'kubectl exec {client} -- {FETCH} http://{web}.{shell.namespace}')
        expect('nginx' in page, 'the page of nginx')
        page = shell.run(f'kubectl get --raw /api/v1/namespaces/{shell.namespace}/services/{web}/proxy/')
        expect('nginx' in page, 'the page of nginx')
        _fetch_through_port_forward(shell, web)
        # The reader leaves while the log is still open, as after Ctrl-C.
        with shell.started(f'kubectl logs --follow {client}') as line:
            expect(line == 'started', 'the first line of the log')
        shell.run(f'kubectl rollout restart deployment/{web}')
        shell.run(f'kubectl rollout status deployment/{web}')
        shell.run(f'kubectl wait --for=condition=Complete job/{job} --timeout=-1s')
        expect(shell.run(f'kubectl logs --tail=1 job/{job}') == '2000', 'the last line of the log')
        volume = shell.run(f'kubectl get pvc/{job} --output=jsonpath={{.spec.volumeName}}')
    finally:
        shell.run(f'kubectl delete namespace {shell.namespace}')
    # The volume outlasts its namespace. A sample would count the process that removes its files.
    shell.run(f'kubectl wait --for=delete pv/{volume} --timeout=-1s')


def _fetch_through_port_forward(shell: Shell, service: str) -> None:
    with shell.started(f'kubectl port-forward --address=127.0.0.1 service/{service} :80') as line:
        found = re.match(r'Forwarding from (127\.0\.0\.1:\d+)', line)
        if found is None:
            raise BrokenExpectation('expected the forwarded port')
        try:
            with contextlib.closing(http.client.HTTPConnection(found[1], timeout=60)) as connection:
                connection.request('GET', '/')
                expect(b'nginx' in connection.getresponse().read(), 'the page of nginx')
        except (OSError, http.client.HTTPException) as e:
            raise BrokenExpectation(f'the request to the forwarded port failed: {e}') from e
