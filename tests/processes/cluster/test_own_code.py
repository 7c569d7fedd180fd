"""docs/run/own-code.md, typed as the page shows it, and the cluster's registry on real processes."""

import json
import re

import pytest

from tests.support.manual.pages import blocks
from tests.support.manual.session import configure
from tests.support.manual.shell import replay
from tests.support.paths import ROOT
from tests.support.registry.content import tar
from tests.support.registry.recipes import shell

pytestmark = pytest.mark.needs('userns')
PAGE = (ROOT / 'docs/run/own-code.md').read_text()


def test_the_page_works_and_a_push_reaches_the_next_pod_of_a_tenant_also_on_a_later_node(new_cluster, tmp_path):
    def typed(command):
        return cluster.run('bash', '-c', f'cd {project}\n{command}').stdout

    def output(name, policy, node):
        container = {'name': 'c', 'image': f'{host}/app', 'imagePullPolicy': policy}
        spec = {'containers': [container], 'nodeName': node, 'restartPolicy': 'Never'}
        pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name}, 'spec': spec}
        cluster.kubectl('create', '-f', '-', stdin=json.dumps(pod))
        cluster.kubectl('wait', f'pod/{name}', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=80s')
        return cluster.kubectl('logs', name).stdout

    cluster = new_cluster()
    project = tmp_path / 'shop'
    cluster.data, host = project / '.kubeling', f'localhost:{cluster.port_base + 15}'
    cluster.settings |= {'PYTHONPATH': str(ROOT), 'HTTPS_PROXY': f'http://{host}'}  # no FROM can reach Docker Hub
    configure(cluster, {'stores': 1, 'nodes': 1})
    (project / 'Dockerfile').write_text(blocks(PAGE, 'dockerfile')[0])
    (tmp_path / 'base').mkdir()
    (tmp_path / 'base' / 'files.tar').write_bytes(tar(shell()[0][0]))
    (tmp_path / 'base' / 'Dockerfile').write_text('FROM scratch\nADD files.tar /\n')
    typed('kctl image build --no-load -t busybox ../base')
    replay(PAGE.replace('localhost:6455', host), typed)

    [tilts_command] = re.findall(r"'(kctl image build .*?)'", blocks(PAGE, 'starlark')[0])
    typed(f'echo again > name.txt; export EXPECTED_REF={host}/app; {tilts_command}')
    cluster.kubectl('label', 'namespace', 'default', 'pod-security.kubernetes.io/enforce=baseline')
    assert output('kept', 'IfNotPresent', 'node-1') == 'Hello, registry\n'
    assert output('changed', 'Always', 'node-1') == 'Hello, again\n'
    cluster.down()
    cluster.up('--nodes=2')
    assert output('later', 'IfNotPresent', 'node-2') == 'Hello, again\n'
