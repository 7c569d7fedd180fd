"""The steps of controller-runtime's envtest, on the programs that the commands of docs/test/from-envtest.md give.

Source: controller-runtime, pkg/internal/testing/{controlplane,process}.
"""

import contextlib
import os
import re
import signal
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from kclient.blocking.http import Http
from kclient.errors import ApiError
from kclient.kubeconfig import ClientConfig
from tests.lab.waiting import until_sync
from tests.support.certificates import Authority, pem
from tests.support.manual.pages import DOCS, blocks
from tests.support.ports import free_ports

PLAIN, WITH_GC, IN_DIRECTORY = blocks((DOCS / 'test/from-envtest.md').read_text(), 'sh')
NAMESPACE = '/api/v1/namespaces/suite'
DEPLOYMENTS = '/apis/apps/v1/namespaces/suite/deployments'
TEMPLATE = {'metadata': {'labels': {'a': 'b'}}, 'spec': {'containers': [{'name': 'c', 'image': 'app:1'}]}}
DEPLOYMENT = {'metadata': {'name': 'web'}, 'spec': {'selector': {'matchLabels': {'a': 'b'}}, 'template': TEMPLATE}}


class Suite:
    """A Go project at 1.34, and the files that envtest makes for it."""

    def __init__(self, folder: Path) -> None:
        self.project = folder / "it's $HOME"
        self.certs = folder / 'pki'
        self.variables = {}
        self.project.mkdir()
        self.certs.mkdir()
        (self.project / 'go.mod').write_text('require (\n\tk8s.io/api v0.34.1\n)\n')
        self.serving, self.users = Authority(folder, 'serving'), Authority(self.certs, 'client-cert-auth-ca')
        for file in self.serving.issue('apiserver', 'localhost'):
            file.rename(self.certs / file.name)
        (self.certs / 'sa-signer.key').write_bytes(pem(Authority(self.certs, 'sa-signer').key))
        self.etcd_port, self.peer_port, self.port = free_ports(3)

    def type(self, script: str) -> None:
        """Run commands of the page. `make` and `go` report the variables that a suite would get."""
        prelude = 'kctl() { "$0" -m kctl "$@"; }; make() { env; }; go() { env; }\n'
        environment = {'PATH': os.environ['PATH'], 'HOME': str(self.project)}
        argv = ['bash', '-ec', prelude + script, sys.executable]
        output = subprocess.run(argv, cwd=self.project, env=environment, capture_output=True, text=True, check=True)
        self.variables = dict(re.findall(r'^(\w+)=(.*)', output.stdout, re.MULTILINE))

    @contextlib.contextmanager
    def _process(self, program: str, health: str, flags: dict[str, object]) -> Iterator[None]:
        usage = subprocess.run([program, '--help'], capture_output=True, text=True, check=True).stdout
        assert not re.search(r'^\s*--(insecure-port|unsafe-no-fsync)', usage, re.MULTILINE)
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unverified.check_hostname = False
        unverified.verify_mode = ssl.CERT_NONE
        direct = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=unverified)
        )

        def is_healthy() -> bool:
            assert process.poll() is None
            with contextlib.suppress(OSError):
                try:
                    response = direct.open(health)
                except urllib.error.HTTPError as error:
                    response = error
                with response:
                    return response.status == 200
            return False

        argv = [program, *(f'--{name}={value}' for name, value in flags.items())]
        with subprocess.Popen(argv, process_group=0) as process:
            try:
                until_sync(is_healthy, every_s=0.1)
                yield
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGTERM)
        assert process.returncode == 0

    def etcd(self) -> contextlib.AbstractContextManager[None]:
        url = f'http://127.0.0.1:{self.etcd_port}'
        flags = {
            'advertise-client-urls': url,
            'listen-client-urls': url,
            'data-dir': self.project / 'etcd',
            'listen-peer-urls': f'http://127.0.0.1:{self.peer_port}',
        }
        return self._process(self.variables['TEST_ASSET_ETCD'], f'{url}/health', flags)

    @contextlib.contextmanager
    def server(self) -> Iterator[Http]:
        """Run the API server, and yield the client of envtest's first user."""
        flags = {
            'allow-privileged': 'true',
            'authorization-mode': 'RBAC',
            'bind-address': '127.0.0.1',
            'cert-dir': self.certs,
            'client-ca-file': self.users.file,
            'disable-admission-plugins': 'ServiceAccount',
            'etcd-servers': f'http://127.0.0.1:{self.etcd_port}',
            'secure-port': self.port,
            'service-account-issuer': f'https://127.0.0.1:{self.port}/',
            'service-cluster-ip-range': '10.0.0.0/24',
            'service-account-key-file': self.certs / 'sa-signer.crt',
            'service-account-signing-key-file': self.certs / 'sa-signer.key',
        }
        program = self.variables['TEST_ASSET_KUBE_APISERVER']
        health = f'https://127.0.0.1:{self.port}/healthz'
        with self._process(program, health, flags), self.user('admin', 'system:masters') as admin:
            yield admin

    def user(self, name: str, *groups: str) -> contextlib.closing[Http]:
        pair = [file.read_bytes() for file in self.users.issue(name, name, *groups)]
        config = ClientConfig((f'https://127.0.0.1:{self.port}',), self.serving.file.read_bytes(), *pair)
        return contextlib.closing(Http(config, ()))


def names(client: Http, path: str) -> list[str]:
    return [item['metadata']['name'] for item in client.get(path)['items']]


def test_a_suite_gets_a_bare_api_server_of_its_release(tmp_path):
    suite = Suite(tmp_path)
    suite.type(PLAIN)
    assert suite.variables['ENVTEST_USE_ENV'] == 'true'
    assert sorted(os.listdir(suite.variables['KUBEBUILDER_ASSETS'])) == ['etcd', 'kube-apiserver', 'kubectl']
    with suite.etcd(), suite.server() as admin, suite.user('guest') as guest:
        assert admin.get('/version')['minor'] == '34'
        assert admin.get('/api/v1/namespaces/default/services/kubernetes')['spec']['clusterIP'] == '10.0.0.1'
        with pytest.raises(ApiError, match='User "guest" cannot list'):
            guest.get('/api/v1/pods')
        admin.call('POST', '/api/v1/namespaces', body={'metadata': {'name': 'suite'}})
        admin.call('POST', f'{NAMESPACE}/pods', body={**TEMPLATE, 'metadata': {'name': 'no-account'}})
        for unused in (
            '/api/v1/serviceaccounts',
            '/api/v1/nodes',
            '/apis/storage.k8s.io/v1/storageclasses',
            '/apis/apiextensions.k8s.io/v1/customresourcedefinitions',
        ):
            assert not names(admin, unused)


def test_switches_add_collection_and_pods_and_objects_outlive_the_server(tmp_path):
    suite = Suite(tmp_path)
    suite.type(f'{IN_DIRECTORY}{WITH_GC}')
    assert (suite.project / 'bin/kubeling/kube-apiserver').exists()
    with suite.etcd():
        with suite.server() as admin:
            admin.call('POST', '/api/v1/namespaces', body={'metadata': {'name': 'suite'}})
            admin.call('POST', DEPLOYMENTS, body=DEPLOYMENT)
            owner = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'gone', 'uid': '1'}
            admin.call('POST', f'{NAMESPACE}/configmaps', body={'metadata': {'name': 'o', 'ownerReferences': [owner]}})
            admin.call('POST', '/api/v1/namespaces', body={'metadata': {'name': 'old'}})
            claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
            claims = '/api/v1/namespaces/old/persistentvolumeclaims'
            admin.call('POST', claims, body={'metadata': {'name': 'data'}, 'spec': claim})
            admin.call('DELETE', '/api/v1/namespaces/old')
            until_sync(lambda: not names(admin, f'{NAMESPACE}/configmaps'), every_s=0.1)
            until_sync(lambda: 'old' not in names(admin, '/api/v1/namespaces'), every_s=0.1)
            assert not names(admin, '/apis/apps/v1/replicasets')
        suite.type(WITH_GC.replace('gc', 'gc,pods'))
        with suite.server() as admin:
            until_sync(lambda: admin.get(f'{DEPLOYMENTS}/web')['status'].get('availableReplicas'), every_s=0.1)
            assert len(names(admin, '/apis/storage.k8s.io/v1/storageclasses')) > 0


def test_a_program_ends_with_a_suite_that_is_killed(tmp_path):
    suite = Suite(tmp_path)
    suite.type(PLAIN)
    flags = f'--listen-client-urls=http://127.0.0.1:{suite.etcd_port}', f'--data-dir={tmp_path}/etcd'
    script = 'import subprocess, sys; subprocess.run(sys.argv[1:], process_group=0)'
    argv = [sys.executable, '-c', script, suite.variables['TEST_ASSET_ETCD'], *flags]
    with subprocess.Popen(argv, stderr=subprocess.PIPE, text=True) as parent:
        assert '"ts"' in parent.stderr.readline()
        [etcd] = psutil.Process(parent.pid).children()
        parent.kill()
        try:
            parent.communicate(timeout=30)  # until etcd has closed the pipe too
        except subprocess.TimeoutExpired:
            etcd.kill()
            raise
