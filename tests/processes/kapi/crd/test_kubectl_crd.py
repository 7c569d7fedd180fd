"""Real kubectl with a custom resource against the API server as a process."""

import os
import subprocess
from pathlib import Path
from typing import Any

import orjson
import pytest

from tests.support.kubectl import KUBECTLS


@pytest.fixture(params=KUBECTLS)
def kubectl(request: pytest.FixtureRequest, kubeconfig: Path, tmp_path: Path) -> Any:
    environment = {**os.environ, 'KUBECONFIG': str(kubeconfig), 'HOME': str(tmp_path)}

    def run(*words: str, stdin: Any = None, fails: bool = False) -> str:
        body = orjson.dumps(stdin).decode() if stdin is not None else None
        done = subprocess.run(
            [request.param, *words],
            input=body,
            env=environment,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert (done.returncode != 0) is fails, done.stdout + done.stderr
        return done.stderr if fails else done.stdout

    return run


def test_kubectl_manages_a_custom_resource_from_creation_to_deletion(kubectl: Any, define: Any) -> None:
    spec = {
        'type': 'object',
        'properties': {
            'cronSpec': {'type': 'string', 'description': 'When to run.'},
            'replicas': {'type': 'integer', 'default': 1},
        },
        'x-kubernetes-validations': [{'rule': 'self.replicas < 100', 'message': 'too many'}],
    }
    scale = {'specReplicasPath': '.spec.replicas', 'statusReplicasPath': '.status.replicas'}
    columns = [{'name': 'Replicas', 'type': 'integer', 'jsonPath': '.spec.replicas'}]
    crd = define(spec, subresources={'status': {}, 'scale': scale}, additionalPrinterColumns=columns)
    name = 'crd/crontabs.stable.example.com'
    tab = {
        'apiVersion': 'stable.example.com/v1',
        'kind': 'CronTab',
        'metadata': {'name': 'x'},
        'spec': {'cronSpec': 'a'},
    }
    kubectl('apply', '-f', '-', stdin=crd)
    kubectl('wait', '--for', 'condition=established', name, '--timeout=30s')
    assert 'created' in kubectl('apply', '-f', '-', stdin=tab)
    assert 'When to run.' in kubectl('explain', 'crontab.spec.cronSpec')
    assert kubectl('get', 'ct').split() == ['NAME', 'REPLICAS', 'x', '1']
    kubectl('scale', 'ct/x', '--replicas=4')
    assert 'too many' in kubectl('patch', 'ct', 'x', '--type=merge', '-p', '{"spec":{"replicas":400}}', fails=True)
    assert 'configured' in kubectl('apply', '-f', '-', stdin={**tab, 'spec': {'cronSpec': 'b'}})
    assert kubectl('get', 'ct', 'x', '-o', 'jsonpath={.spec.cronSpec} {.spec.replicas}') == 'b 4'
    assert 'unknown field "spec.nope"' in kubectl('apply', '-f', '-', stdin={**tab, 'spec': {'nope': 1}}, fails=True)
    kubectl('apply', '--server-side', '--force-conflicts', '-f', '-', stdin={**tab, 'spec': {'cronSpec': 'c'}})
    kubectl('delete', 'ct', 'x')
    kubectl('apply', '-f', '-', stdin=tab)
    kubectl('delete', name)
    assert 'crontabs' not in kubectl('api-resources', '--api-group=stable.example.com')
