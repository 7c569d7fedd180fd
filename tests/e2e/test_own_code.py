"""The cluster's own registry on real processes."""

from __future__ import annotations

import json
import urllib.request

import pytest

from tests.e2e.conftest import PRIVATE
from tests.registry.content import Content, Entry
from tests.registry.recipes import shell

pytestmark = [pytest.mark.e2e, pytest.mark.needs('userns', 'minutes')]
ANNOUNCEMENT = ('configmap', 'local-registry-hosting', '--namespace=kube-public')


def push(host, word):
    """Push `words:1`, which prints a word."""
    content, opener = Content(), urllib.request.build_opener(urllib.request.ProxyHandler({}))
    content.image('words', '1', [shell()[0][0], [Entry('word', word.encode())]], config={'Cmd': ['/bin/cat', '/word']})
    media_type, manifest = content.manifests['words', '1']
    blobs = [('POST', f'blobs/uploads/?digest={digest}', data) for digest, data in content.blobs.items()]
    for method, path, data in (*blobs, ('PUT', 'manifests/1', manifest)):
        url = f'http://{host}/v2/words/{path}'
        opener.open(urllib.request.Request(url, data, {'Content-Type': media_type}, method=method)).close()


def test_a_push_reaches_the_next_pod_of_a_tenant_also_on_a_later_node(new_cluster):
    def output(name, policy, node):
        container = {'name': 'c', 'image': f'{host}/words:1', 'imagePullPolicy': policy}
        spec = {'containers': [container], 'nodeName': node, 'restartPolicy': 'Never'}
        pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name}, 'spec': spec}
        cluster.kubectl('create', '-f', '-', stdin=json.dumps(pod))
        cluster.kubectl('wait', f'pod/{name}', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=80s')
        return cluster.kubectl('logs', name).stdout

    cluster = new_cluster()
    host = f'localhost:{cluster.port_base + 15}'
    cluster.up('--stores=1', '--nodes=1', '--registry', *PRIVATE)
    assert cluster.get(*ANNOUNCEMENT)['data'] == {'localRegistryHosting.v1': f'host: "{host}"\n'}
    cluster.kubectl('label', 'namespace', 'default', 'pod-security.kubernetes.io/enforce=baseline')
    for word, policy in (('one', 'Never'), ('two', 'IfNotPresent')):
        push(host, word)
        assert output(word, policy, 'node-1') == word
    cluster.down()
    cluster.up('--nodes=2')
    assert output('later', 'Always', 'node-2') == 'two'
