"""A command of `cluster.run` with the identity of a pod."""

import sys
import textwrap
from pathlib import Path

import pytest

from kubeling.client import ApiError
from kubeling.testing import Cluster, CommandFailed, UsageError
from tests.support.testing import webhook
from tests.support.testing.commands import lines, python, seconds_between_lines

pytestmark = pytest.mark.needs('linux')

AS_POD = {'as_pod': 'deployment/manager', 'namespace': 'system'}
MANAGER = """
{apiVersion: v1, kind: Namespace, metadata: {name: system}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {COLOUR: red}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: manager}
spec:
  selector: {matchLabels: {app: manager}}
  template:
    metadata: {labels: {app: manager}}
    spec:
      serviceAccountName: robot
      containers:
        - {name: proxy, image: proxy}
        - name: manager
          image: manager
          command: [/manager, --elect]
          args: ["--colour=$(COLOUR)"]
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
          envFrom: [{configMapRef: {name: settings}}]
          readinessProbe: {tcpSocket: {port: 8081}, initialDelaySeconds: 5}
          volumeMounts:
            - {name: settings, mountPath: /absent/settings}
            - {name: settings, mountPath: /colour.txt, subPath: COLOUR}
            - {name: tls, mountPath: /tmp/k8s-webhook-server/serving-certs}
      volumes: [{name: settings, configMap: {name: settings}}, {name: tls, secret: {secretName: tls}}]
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: serving}
spec: {secretName: tls, dnsNames: [hooks.system.svc], issuerRef: {name: any}}
"""
WEBHOOKS = """
apiVersion: v1
kind: Service
metadata: {name: hooks}
spec: {selector: {app: manager}, ports: [{port: 443, targetPort: 9443}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: sites.example.com, annotations: {cert-manager.io/inject-ca-from: system/serving}}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Site, plural: sites}
  versions:
    - name: v1
      served: true
      storage: true
      schema: &any {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    - {name: v2, served: true, storage: false, schema: *any}
  conversion:
    strategy: Webhook
    webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: system, name: hooks, path: /convert}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: sites, annotations: {cert-manager.io/inject-ca-from: system/serving}}
webhooks:
  - name: sites.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: system, name: hooks}}
    rules: [{apiGroups: [example.com], apiVersions: [v1], resources: [sites], operations: [CREATE]}]
"""


async def install(cluster, *more):
    await cluster.issue_certificates()
    await cluster.apply(MANAGER, *more, namespace='system')


async def admitter(cluster, name):
    (site,) = await cluster.apply({'apiVersion': 'example.com/v1', 'kind': 'Site', 'metadata': {'name': name}})
    return site['admittedBy']


async def test_it_has_the_name_variables_arguments_and_current_mounts_of_its_pod(cluster):
    script = """
        uname -n; echo $POD; echo $COLOUR $*
        echo $(cat /colour.txt) $(ls /absent)
        sleep 200; cat /absent/settings/COLOUR
    """
    await install(cluster)
    async with cluster.run(['sh', '-c', script, 'sh'], pod_args=True, **AS_POD) as process:
        await cluster.patch('configmap/settings', {'data': {'COLOUR': 'blue'}}, namespace='system')
        await process.wait()
    name = process.pod['metadata']['name']
    assert lines(process) == [name, name, 'red --elect --colour=red', 'red settings', 'blue']


async def test_its_tmp_is_private_but_for_what_the_command_names(cluster, tmp_path):
    await install(cluster)
    command = ['sh', '-c', 'echo own > /tmp/own-$$; cp /tmp/own-$$ "$0"', tmp_path / 'copy']
    async with cluster.run(command, **AS_POD) as process:
        await process.wait()
    assert (tmp_path / 'copy').read_text() == 'own\n'
    assert not Path(f'/tmp/own-{process.pid}').exists()


async def test_its_account_reaches_the_api_years_later(cluster):
    source = """
        import http.client, ssl
        os.chdir('/var/run/secrets/kubernetes.io/serviceaccount')
        time.sleep(60)
        trust = ssl.create_default_context(cafile='ca.crt')
        for host in ('kubernetes.default.svc', os.path.expandvars('$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT')):
            api = http.client.HTTPSConnection(host, context=trust, timeout=1)
            path = f'/api/v1/namespaces/{open("namespace").read()}/pods'
            api.request('GET', path, headers={'Authorization': f'Bearer {open("token").read()}'})
            print(api.getresponse().status)
    """
    await install(cluster)
    async with cluster.run(python(source), **AS_POD) as process:
        cluster.clock.set(cluster.clock.now().replace(year=2033))
        await process.wait()
    assert lines(process) == ['403', '403']
    assert process.user == 'system:serviceaccount:system:robot'
    assert [(call.user, call.namespace) for call in cluster.calls] == [(process.user, 'system')] * 2


async def test_it_reaches_its_own_ports_but_no_other_address_or_name(cluster):
    source = """
        own = socket.create_server(('127.0.0.1', 80))
        print(socket.create_connection(('localhost', 80)).getpeername()[1])
        print(os.strerror(socket.socket().connect_ex(('127.64.0.9', 3306))))
        try:
            socket.socket(type=socket.SOCK_DGRAM).sendto(b'', ('127.0.0.1', 53))
        except OSError as e:
            print(e.strerror)
        assert open('/etc/resolv.conf').read().split() == ['nameserver', '127.0.0.1']
        try:
            socket.gethostbyname('db.invalid')
        except OSError as e:
            print(e.errno == socket.EAI_NONAME)
        signal.pause()
    """
    await install(cluster)
    async with cluster.run(python(source), **AS_POD) as process:
        assert lines(process) == [str(process.address(80)[1]), 'Connection refused', 'Connection refused', 'True']
        assert process.refused == ['127.64.0.9:3306', '127.0.0.1:53', 'db.invalid:53']


@pytest.mark.parametrize('network', ['loopback', 'private'])
async def test_webhooks_lead_to_the_process_of_each_cluster(network):
    command = [sys.executable, '-IS', webhook.__file__]
    async with Cluster(pod_network=network) as cluster:
        await install(cluster, WEBHOOKS)
        async with cluster.run(command, **AS_POD) as process:
            async with cluster.fork() as fork, fork.run(command, **AS_POD) as other:
                assert await admitter(fork, 'a') == other.pid
                assert await admitter(cluster, 'a') == process.pid
            assert (await cluster.get('sites.v2.example.com/a'))['converted']
            process.kill()
            with pytest.raises(ApiError, match='does not listen at port 9443'):
                await admitter(cluster, 'b')
            await cluster.delete(f'pod/{process.pod["metadata"]["name"]}', namespace='system')
            await process.restart()
            assert await admitter(cluster, 'b') == process.pid


async def test_a_changed_certificate_is_issued_and_an_invalid_one_fails_the_test(cluster):
    await install(cluster)
    cluster.namespace = 'system'
    async with cluster.run(['sleep', '1d'], **AS_POD):
        await cluster.patch('certificate/serving', {'spec': {'secretName': 'other'}})
        await cluster.eventually('secret/other')
        await cluster.patch('certificate/serving', {'spec': {'secretName': 'No_Name'}})
        with pytest.raises(UsageError, match=r'/serving: .*No_Name'):
            await cluster.clock.advance('1s')


async def test_a_pod_that_cannot_start_is_explained(cluster):
    await install(cluster)
    await cluster.delete('certificate/serving', namespace='system')
    with pytest.raises(UsageError, match=r'(?s)has no running pod.*secret "tls" not found'):
        async with cluster.run(['true'], **AS_POD):
            pytest.fail('the block ran')


async def test_a_newer_pod_of_another_workload_with_the_same_labels_is_not_taken_for_its_pod(cluster):
    stranger = """
        apiVersion: apps/v1
        kind: StatefulSet
        metadata: {name: session}
        spec:
          selector: {matchLabels: {app: manager, part: session}}
          template:
            metadata: {labels: {app: manager, part: session}}
            spec: {containers: [{name: session, image: session}]}
    """
    await install(cluster)
    async with cluster.run(['sleep', '1000'], **AS_POD) as process:
        await cluster.eventually('deployment/manager', 'Available', namespace='system')
        await cluster.apply(textwrap.dedent(stranger), namespace='system')
        await cluster.eventually('pod/session-0', 'Ready', namespace='system')
        await process.restart()
        assert process.user == 'system:serviceaccount:system:robot'
    async with cluster.run(['true'], as_pod='statefulset/session', namespace='system') as process:
        await process.wait()
    assert process.pod['metadata']['name'] == 'session-0'


def pod(policy):
    spec = {'restartPolicy': policy, 'containers': [{'name': 'main', 'image': 'main'}]}
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'p'}, 'spec': spec}


async def test_with_restart_it_crashes_with_the_back_off_of_its_own_pod(cluster):
    await install(cluster)
    await cluster.patch('deployment/manager', {'spec': {'replicas': 2}}, namespace='system')
    async with cluster.run(['sh', '-c', 'echo $POD; exit 3'], restart=True, **AS_POD) as process:
        await cluster.clock.advance('100s')
        assert seconds_between_lines(process) == pytest.approx([0, 10, 20, 40], abs=2)
        [name] = set(lines(process))
        crashing = await cluster.get(f'pod/{name}', namespace='system')
        [status] = [one for one in crashing['status']['containerStatuses'] if one['name'] == 'manager']
        assert status['restartCount'] == 4
        assert status['state']['waiting']['reason'] == 'CrashLoopBackOff'
        assert status['lastState']['terminated']['exitCode'] == 3
        await cluster.delete(f'pod/{name}', namespace='system')
        await cluster.eventually(lambda: lines(process)[-1] != name)


@pytest.mark.parametrize(
    ('policy', 'code', 'starts', 'phase'),
    [
        ('Always', 0, 3, 'Running'),
        ('OnFailure', 1, 3, 'Running'),
        ('OnFailure', 0, 1, 'Succeeded'),
        ('Never', 1, 1, 'Failed'),
    ],
)
async def test_the_policy_decides_whether_it_starts_again(cluster, policy, code, starts, phase):
    await cluster.apply(pod(policy))
    async with cluster.run(['sh', '-c', f'exit {code}'], as_pod='pod/p', restart=True) as process:
        await cluster.clock.advance('20s')
        assert process.starts == starts
        assert (await cluster.get('pod/p'))['status']['phase'] == phase


async def test_with_restart_a_kill_is_a_crash_and_a_stop_lasts(cluster):
    await cluster.apply(pod('Always'))
    async with cluster.run(['sleep', '9999'], as_pod='pod/p', restart=True) as process:
        process.kill()
        await cluster.eventually(lambda: process.running)
        process.kill()
        await process.restart()
        await cluster.clock.advance('1m')
        assert process.starts == 3
        [status] = (await cluster.get('pod/p'))['status']['containerStatuses']
        assert status['lastState']['terminated']['exitCode'] == 137
        process.kill()
        await process.stop()
        await cluster.clock.advance('5m')
        assert process.starts == 3


async def test_a_frozen_clock_holds_the_back_off(cluster):
    await cluster.apply(pod('Always'))
    async with cluster.run(['sh', '-c', 'sleep 5; exit 1'], as_pod='pod/p', restart=True) as process:
        with cluster.clock.freeze():
            began = cluster.clock.monotonic()
            await cluster.clock.advance('15s')
            assert (process.starts, cluster.clock.monotonic() - began) == (2, pytest.approx(15))


async def test_without_restart_a_crash_fails_the_test_and_names_the_option(cluster):
    await cluster.apply(pod('Always'))
    with pytest.raises(CommandFailed, match='add restart=True'):
        async with cluster.run(['false'], as_pod='pod/p') as process:
            await process.wait()
    with pytest.raises(UsageError, match='restart need as_pod'):
        async with cluster.run(['true'], time='virtual', restart=True):
            pass
