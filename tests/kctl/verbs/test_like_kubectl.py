"""The same command lines through `kctl` and the real kubectl, each in a namespace of its own."""

from __future__ import annotations

import json
import subprocess
import uuid
from types import SimpleNamespace

import pytest

from tests.support.kubectl import KUBECTL

pytestmark = pytest.mark.whole
LABEL = 'app.kubernetes.io/name'


def config_map(**meta):
    return {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': meta}


def listed(*objects):
    return json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': objects})


def deployment(**container):
    pod = {'metadata': {'labels': {'a': 'b'}}, 'spec': {'containers': [{'name': 'c', 'image': 'i', **container}]}}
    spec = {'selector': {'matchLabels': {'a': 'b'}}, 'template': pod}
    return json.dumps({'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': {'name': 'd'}, 'spec': spec})


MAPS = listed(config_map(name='a', labels={'app': 'a', LABEL: 'shop'}), config_map(name='b', labels={'tier': 'b'}))


@pytest.fixture
def tools(kctl, server, tmp_path_factory):
    """kubectl and `kctl`. Their namespaces have the ConfigMaps `a` and `b`."""
    cache = tmp_path_factory.getbasetemp() / 'kubectl-cache'

    def kubectl(*args, stdin=''):
        argv = [KUBECTL, f'--kubeconfig={server}', f'--cache-dir={cache}', *args]
        done = subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)
        return SimpleNamespace(code=done.returncode, out=done.stdout, err=done.stderr)

    def in_a_namespace(tool):
        name = f'n{uuid.uuid4().hex}'
        assert kctl('create', 'namespace', name).code == kctl('-n', name, 'create', '-f', '-', stdin=MAPS).code == 0

        def run(*args, stdin=''):
            return tool('-n', name, *args, stdin=stdin)

        run.read = lambda *what: json.loads(kctl('-n', name, 'get', *what, '-o', 'json').out)
        return run

    return in_a_namespace(kubectl), in_a_namespace(kctl)


@pytest.mark.parametrize(
    ('args', 'stdin', 'left'),
    [
        *((['configmap', name], '', 'ab') for name in ('', '.', '..', '%2e', '?', '#', ' ')),
        (['configmap/'], '', 'ab'),
        (['configmap', 'a'], '', 'b'),
        (['-f', '-'], listed(config_map(generateName='a')), 'ab'),
        (['-f', '-'], listed(config_map(name='')), 'ab'),
        (['-f', '-'], listed(config_map(name='a/..')), 'ab'),
        (['-f', '-'], MAPS, ''),
        (['-f', '-', '-l', 'app=a'], MAPS, 'b'),
        (['-f', '-', '-l', 'app=c'], MAPS, 'ab'),
        (['-f', '-', '-l', 'app in ('], MAPS, 'ab'),
        (['-f', '-', 'configmap', 'a'], MAPS, 'ab'),
        (['configmap', '-l', ''], '', 'ab'),
        (['configmap', '-l', '!app'], '', 'a'),
    ],
)
def test_delete_removes_only_what_was_asked_for(tools, args, stdin, left):
    codes = [tool('delete', '--wait=false', *args, stdin=stdin).code for tool in tools]
    assert [''.join(i['metadata']['name'] for i in tool.read('configmaps')['items']) for tool in tools] == [left] * 2
    assert codes[0] == codes[1]


@pytest.mark.parametrize(
    ('args', 'stdin'),
    [
        (['configmap', ''], ''),
        (['-f', '-', '-l', 'app=a', '-o', 'name'], MAPS),
        (['configmap', 'a', '-o', r'jsonpath={.metadata.labels.app\.kubernetes\.io/name}'], ''),
        (['configmaps', '-o', 'jsonpath={.items[?(@.metadata.labels.app!="x")].metadata.name}'], ''),
    ],
)
def test_get_prints_the_same(tools, args, stdin):
    theirs, ours = (tool('get', *args, stdin=stdin) for tool in tools)
    assert ours == theirs


def test_apply_follows_a_new_order_of_a_list(tools):
    for tool in tools:
        for names in ('ABC', 'BAC'):
            manifest = deployment(env=[{'name': name, 'value': '1'} for name in names])
            assert tool('apply', '-f', '-', stdin=manifest).code == 0
        [container] = tool.read('deployment', 'd')['spec']['template']['spec']['containers']
        assert ''.join(variable['name'] for variable in container['env']) == 'BAC'
