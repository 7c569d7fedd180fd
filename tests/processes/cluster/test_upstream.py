"""`--control-plane upstream` with the real programs. The tests share one cluster, because its start is expensive."""

import base64
import json
import socket
import ssl
import urllib.error
import urllib.request

import pytest

from kubeling.cluster.settings.layout import PROGRAMS
from tests.lab.waiting import until_sync
from tests.support.certificates import Authority
from tests.support.clusters import LocalCluster
from tests.support.hush import hushed

pytestmark = [pytest.mark.needs('kube-apiserver'), pytest.mark.needs('userns')]

SERVER = """
import http.server, json, ssl, threading
class Handler(http.server.SimpleHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
        review['response'] = {'uid': review['request']['uid'], 'allowed': False, 'status': {'message': 'pod says no'}}
        self.wfile.write(b'HTTP/1.0 200 OK\\r\\nContent-Type: application/json\\r\\n\\r\\n')
        self.wfile.write(json.dumps(review).encode())
with open('index.html', 'a') as page:
    page.write('started;')
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain('/tls/tls.crt', '/tls/tls.key')
hook = http.server.ThreadingHTTPServer(('', 443), Handler)
hook.socket = tls.wrap_socket(hook.socket, server_side=True)
threading.Thread(target=hook.serve_forever).start()
print('serving', flush=True)
http.server.ThreadingHTTPServer(('', 80), Handler).serve_forever()
"""
"""Serves a page of its volume that counts its starts, and a webhook that refuses everything."""
MANIFEST = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 0
  nodeSelector: {kubernetes.io/hostname: node-2}
  containers:
    - name: web
      image: python:3
      command: [python3, -c, SERVER]
      workingDir: /data
      readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}
      volumeMounts: [{name: data, mountPath: /data}, {name: tls, mountPath: /tls}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}, {name: tls, secret: {secretName: tls}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{name: http, port: 80}, {name: https, port: 443}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec: {podSelector: {}, ingress: [{from: [{namespaceSelector: {}}]}, {ports: [{port: 443}]}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: web}
webhooks:
  - name: web.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: default, name: web}, caBundle: BUNDLE}
    rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [resourcequotas]}]
"""
INGRESS_OFFSET = 90
PAGE = '/api/v1/namespaces/default/services/web:80/proxy/'


@pytest.fixture(scope='module')
def upstream(tmp_path_factory, port_bases):
    folder = tmp_path_factory.mktemp('upstream')
    # The directory's name alone is too long for the address of a Unix socket.
    cluster = LocalCluster(folder / ('long' * 28), next(port_bases))
    published = f'--publish={cluster.port_base + INGRESS_OFFSET}:80'
    cluster.up('--control-plane=upstream', '--stores=1', '--name=upstream', published)
    try:
        authority = Authority(folder)
        certificate, key = authority.issue('web', 'web', host='web.default.svc')
        cluster.kubectl('create', 'secret', 'tls', 'tls', f'--cert={certificate}', f'--key={key}')
        cluster.kubectl('create', 'secret', 'generic', 'at-rest', f'--from-literal=password={hushed("x")}')
        bundle = base64.b64encode(authority.file.read_bytes()).decode()
        cluster.kubectl('create', '-f-', stdin=MANIFEST.replace('SERVER', json.dumps(SERVER)).replace('BUNDLE', bundle))
        cluster.kubectl('wait', 'pod/web', '--for=condition=Ready', '--timeout=80s')
        yield cluster
    finally:
        cluster.down()


def until_printed(cluster, text, *argv):
    """Repeat a command of kubectl until it prints a text. This API server cannot say when all have caught up."""

    def output():
        done = cluster.kubectl(*argv, check=False)
        return done.stdout + done.stderr

    return until_sync(output, lambda printed: text in printed, every_s=0.5, within_s=90)


def fetch(url, tls=None):
    """The body of an answer, or the text of the error."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        with opener.open(url, timeout=10) as answer:
            return answer.read().decode()
    except urllib.error.HTTPError as e:
        e.close()
        return str(e)
    except OSError as e:
        return str(e)


def test_the_real_api_server_reaches_nodes_pods_and_webhooks(upstream):
    assert '"goVersion": "go' in upstream.kubectl('get', '--raw', '/version').stdout
    assert 'serving' in upstream.kubectl('logs', 'web').stdout
    assert '"items"' in upstream.kubectl('get', '--raw', '/api/v1/nodes/node-2/proxy/images').stdout
    until_printed(upstream, 'started;', 'get', '--raw', PAGE)
    until_printed(upstream, 'pod says no', 'create', 'quota', 'q', '--dry-run=server')
    until_printed(upstream, 'refused', 'get', '--raw', '/api/v1/namespaces/default/pods/web:81/proxy/')


def test_a_pod_reaches_the_api_by_its_name_and_the_name_server_by_its_service(upstream):
    program = """
import socket, ssl, urllib.request
tls = ssl.create_default_context(cafile='/var/run/secrets/kubernetes.io/serviceaccount/ca.crt')
print('api', urllib.request.urlopen('https://kubernetes.default.svc/livez', context=tls).read().decode())
"""
    over_tcp = 'RES_OPTIONS=use-vc'  # an agent answers UDP without the Service
    until_printed(upstream, 'api ok', 'exec', 'web', '--', 'env', over_tcp, 'python3', '-c', program)


def test_the_ingress_passes_a_policy_that_admits_all_namespaces(upstream):
    url = f'http://127.0.0.1:{upstream.port_base + INGRESS_OFFSET}'
    until_sync(lambda: fetch(url), lambda text: 'started;' in text, every_s=0.5, within_s=90)


def test_top_shows_figures_only_to_those_who_may_read_them(upstream):
    until_printed(upstream, 'Mi', 'top', 'pod', 'web')
    assert 'node-2' not in until_printed(upstream, 'node-1', 'get', 'nodemetrics', '-lkubernetes.io/hostname=node-1')
    assert 'Forbidden' in upstream.kubectl('top', 'pods', '--as=stranger', check=False).stderr


def test_the_metrics_socket_answers_only_the_front_proxy(upstream, monkeypatch):
    def answer(user):
        tls = ssl.create_default_context(cafile=upstream.data / 'pki' / 'ca.crt')
        if user:
            tls.load_cert_chain(upstream.data / 'pki' / f'{user}.crt', upstream.data / 'pki' / f'{user}.key')
        with tls.wrap_socket(socket.socket(socket.AF_UNIX), server_hostname='localhost') as connection:
            try:
                connection.connect('metrics.sock')
                connection.sendall(b'GET /apis/metrics.k8s.io/v1beta1 HTTP/1.0\r\n\r\n')
                return connection.recv(100)
            except ssl.SSLError, ConnectionError:
                return b''

    monkeypatch.chdir(upstream.data / 'run' / 'bridge')
    assert b'200 OK' in answer('front-proxy-client')
    assert answer('') == answer('admin') == b''


@pytest.mark.parametrize('command', ['history pod/web', 'caught-up', 'dashboard --no-browser', 'logs --search x'])
def test_a_feature_of_our_api_server_says_so_in_one_line(upstream, command):
    [line] = upstream.kctl(*command.split(), check=False).stderr.splitlines()
    assert 'Kubeling' in line


def test_all_ports_are_on_loopback_and_refuse_a_client_without_credentials(upstream):
    tls = ssl.create_default_context()
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_NONE
    components = [p for p in upstream.processes() if p.name().startswith(('kube-', 'store', 'manager', 'bridge'))]
    addresses = {c.laddr for p in components for c in p.net_connections('tcp') if not c.raddr}
    assert len(addresses) == len(PROGRAMS) + 1
    for host, port in addresses:
        assert host == '127.0.0.1'
        assert '# HELP' not in fetch(f'https://{host}:{port}/metrics', tls) + fetch(f'http://{host}:{port}/metrics')
    assert (upstream.data / 'run' / 'bridge').stat().st_mode & 0o777 == 0o700


def test_the_cluster_heals_after_kill_9_of_its_control_plane(upstream):
    for role in (*PROGRAMS, 'bridge', 'store'):
        upstream.kill(f'{role}-1')
    until_printed(upstream, 'created', 'create', 'job', 'after', '--image=host:/bin/true')
    until_printed(upstream, 'Complete', 'get', 'job', 'after')
    until_printed(upstream, 'started;', 'get', '--raw', PAGE)


def test_down_leaves_nothing_and_the_next_start_has_the_same_control_plane_and_volumes(upstream):
    upstream.kubectl('delete', 'configmap', '-n', 'kube-system', 'coredns')
    upstream.down()
    assert upstream.processes() == []
    assert 'unrecognized feature gate: Nope' in upstream.up('--feature-gates=Nope=true', check=False).stderr
    assert 'kube-apiserver 1.' in upstream.up('--feature-gates=').stderr
    until_printed(upstream, 'started;started;', 'get', '--raw', PAGE)
    assert 'coredns' not in upstream.kubectl('get', 'configmaps', '-n', 'kube-system').stdout
