"""`kctl why` names the cause of a failed start, of a blocked connection and of a route that serves nothing."""

import json
import re
import shlex

import pytest
import yaml

from kapi.why import remedies
from kapi.why.peers import seeks_an_ingress
from kapi.why.ports import mismatch
from kclient.errors import ApiError
from kcore.contracts.ingress import GATEWAYS, HTTPROUTES, INGRESSES
from kcore.meta.gvk import EVENTS, NODES, PODS
from kubeling.testing import Cluster
from tests.support.kapi.why.stage import WEB, Stage, make, pod, service, workload

pytestmark = pytest.mark.kubeling

NETWORKING = 'networking.k8s.io/v1'
GATEWAY_API = 'gateway.networking.k8s.io/v1'
EVE = {'headers': {'Impersonate-User': 'eve'}}
NGINX = {'namespaceSelector': {'matchLabels': {'kubernetes.io/metadata.name': 'ingress-nginx'}}}


@pytest.fixture
async def cluster():
    async with Stage() as stage:
        yield stage


def policy(**spec) -> dict:
    return make('NetworkPolicy', 'in', NETWORKING, spec={'podSelector': WEB, **spec})


def ingress(port: int = 80, **spec) -> dict:
    backend = {'service': {'name': 'web', 'port': {'number': port}}}
    return make('Ingress', 'web', NETWORKING, spec={'defaultBackend': backend, **spec})


def role(*resources: str) -> list[dict]:
    """A Role and its binding that let the user eve read these resources."""
    rule = {'apiGroups': ['*'], 'resources': [*resources], 'verbs': ['get', 'list']}
    binding = {'roleRef': {'kind': 'Role', 'name': 'eve'}, 'subjects': [{'kind': 'User', 'name': 'eve'}]}
    api = 'rbac.authorization.k8s.io/v1'
    return [make('Role', 'eve', api, rules=[rule]), make('RoleBinding', 'eve', api, **binding)]


def advised(text: str, start: str) -> str:
    """The first text in backticks that begins with `start`."""
    return re.search(f'`({re.escape(start)}.*?)`', text)[1]


async def serve(cluster: Stage) -> None:
    """Gives the Ingress an address, as the proxy would."""
    status = {'status': {'loadBalancer': {'ingress': [{'ip': '127.0.0.9'}]}}}
    await cluster.client.patch(INGRESSES, 'web', status, 'default', subresource='status')


async def test_the_output_of_a_container_is_shown_only_to_those_who_may_read_its_log(cluster):
    logs = '\n'.join(['early', *['later'] * 9, 'hunter2' + 'x' * 600])
    await cluster.set_up(workload(1, script={'run-for': '1', 'exit-code': '3', 'logs': logs}), *role('pods'))
    (name,) = [found['metadata']['name'] for found in await cluster.list('pods')]
    text = await cluster.says('deploy/web', 'with code 3', '│ later', '│ hunter2', 'x…')
    assert 'early' not in text
    assert 'hunter2' not in await cluster.says(f'pod/{name}', 'with code 3', 'get pods/log', **EVE)
    await cluster.set_up(*role('pods', 'pods/log'), wait='1s')
    await cluster.says(f'pod/{name}', 'hunter2', **EVE)
    (found,) = await cluster.list('pods')
    cluster.nodes[found['spec']['nodeName']].crash()
    await cluster.says(f'pod/{name}', 'with code 3', 'did not answer')


async def test_a_failed_mount_gets_no_advice_about_the_command_or_the_log(cluster):
    error = 'unable to start container process: error mounting volumes: /conf/tls: read-only file system'
    await cluster.apply(pod(script={'start-error': error}))
    for wait in ('1s', '20s'):
        await cluster.clock.advance(wait)
        text = await cluster.says('pod/x', 'a volume cannot be mounted', 'inside a read-only volume')
        assert not re.search('command|output|code 128', text)


async def test_a_program_that_cannot_be_executed_gets_advice_from_its_log(cluster):
    await cluster.apply(pod(script={'run-for': '0', 'exit-code': '1', 'logs': 'exec /run.sh: exec format error'}))
    await cluster.clock.advance('5s')
    await cluster.says('pod/x', 'without a #! line')


async def test_a_pull_of_an_image_that_the_node_has_is_blamed_on_the_pull_policy(cluster):
    cluster.image('app', pull_error='failed to do request: Head "https://registry": no route')
    await cluster.set_up(pod({'nodeName': 'node-1'}, image='app'))
    for tag, phrase in (('1', 'has app:1. Check whether'), ('latest', 'has this image, but the pull policy Always')):
        status = {'status': {'images': [{'names': [f'docker.io/library/app:{tag}']}]}}
        await cluster.client.patch(NODES, 'node-1', status, subresource='status')
        text = await cluster.says('pod/x', phrase, 'IfNotPresent')
    assert 'image load' not in text


@pytest.mark.parametrize(
    ('table', 'message', 'advice'),
    [
        (remedies.PULLS, 'app:1: pull access denied, repository does not exist', 'add imagePullSecrets'),
        (remedies.PULLS, 'no match for platform in manifest: not found (arm64)', "node's processor"),
        (remedies.PULLS, 'failed to do request: Head "https://r": certificate verify failed', 'trust its CA'),
        (remedies.PULLS, 'image "host:/bin/x" not found: no such file on this node', 'path of the program'),
        (remedies.STARTS, 'exec: "ls -l": executable file not found in $PATH', 'contains a space'),
        (remedies.STARTS, 'exec: "--port": executable file not found in $PATH', 'put options into args'),
        (remedies.STARTS, 'exec: "/app": stat /app: no such file or directory', 'no such program'),
        (remedies.EXECS, 'exec /run.sh: no such file or directory', 'its interpreter'),
        (remedies.STARTS, 'exec: "/run.sh": permission denied', 'defaultMode: 0755'),
        (remedies.STARTS, 'error mounting volumes: mount path "/etc/a": not a directory', 'set subPath'),
        (remedies.STARTS, 'error mounting volumes: /dist: move_mount: no such file or directory', 'create it again'),
        (remedies.STARTS, "error mounting volumes: the node's /proc has been moved or covered", 'cluster restart'),
        (remedies.STARTS, 'container has runAsNonRoot and image will run as root', 'runAsUser'),
        (remedies.SETUPS, 'configmap references non-existent config key: a.ini', 'Add the key a.ini'),
    ],
)
def test_the_advice_matches_the_nodes_error_message(table, message, advice):
    assert advice in remedies.advice_for(table, message)


@pytest.mark.parametrize(
    ('sockets', 'cause'),
    [
        ([('0.0.0.0', 80)], None), ([('::', 80)], None), ([('127.9.0.2', 80)], None), (None, None),
        ([('127.0.0.1', 80), ('0.0.0.0', 81)], 'the program listens on 127.0.0.1 only'),
        ([('0.0.0.0', 81), ('127.0.0.1', 82)], 'the pod listens on port 81, but not on 80'),
        ([], 'the pod listens on no TCP port'),
    ],
)  # fmt: skip
def test_a_refused_connection_is_explained_by_the_sockets_of_the_pod(sockets, cause):
    found = mismatch({'status': {'podIP': '127.9.0.2'}}, sockets, 80, 'targetPort')
    assert (found and found.cause) == cause


@pytest.mark.parametrize(
    ('peer', 'is_ingress'),
    [
        (NGINX, True),
        ({'podSelector': {'matchExpressions': [{'key': 'ingress', 'operator': 'Exists'}]}}, True),
        ({'namespaceSelector': {}, 'podSelector': WEB}, False),
    ],
)
def test_a_peer_is_taken_for_an_ingress_controller_by_its_labels(peer, is_ingress):
    assert seeks_an_ingress(peer) is is_ingress


async def test_a_policy_that_blocks_the_ingress_is_named_and_the_advised_rule_unblocks_it(cluster):
    await cluster.set_up(pod(), service(), ingress(), policy(ingress=[{'from': [NGINX]}]), *role('services', 'pods'))
    nothing = 'matches nothing: no namespace has the labels kubernetes.io/metadata.name=ingress-nginx'
    await cluster.says('svc/web', 'NetworkPolicy in blocks all connections to port 80', nothing)
    await serve(cluster)
    for target in ('ingress/web', 'netpol/in', 'svc/web'):
        text = await cluster.says(target, 'NetworkPolicy in blocks the built-in ingress', 'answers 504', nothing)
    assert 'NetworkPolicy in' not in await cluster.says('svc/web', '1 ready pod', 'list networkpolicies', **EVE)
    await cluster.apply(policy(ingress=[yaml.safe_load(advised(text, '{from'))]))
    assert 'block' not in await cluster.says('svc/web', '1 ready pod', 'Allowed: pods with app.kubernetes.io/name')


async def test_a_policy_that_blocks_dns_is_named_and_the_advised_rule_unblocks_it(cluster):
    await cluster.set_up(workload(1), policy(policyTypes=['Egress']))
    (name,) = [found['metadata']['name'] for found in await cluster.list('pods')]
    await cluster.says(f'pod/{name}', 'blocks DNS', 'running and ready', 'blocks all connections from')
    advice = yaml.safe_load(advised(await cluster.says('deploy/web', 'blocks DNS'), '{to'))
    named = {'ports': [{'port': 'dns', 'protocol': 'UDP'}]}
    for rule, blocked in ((advice, False), (named, False), ({'ports': [{'port': 53}]}, True), ({'to': [NGINX]}, True)):
        await cluster.apply(policy(policyTypes=['Egress'], egress=[rule]))
        assert ('blocks DNS' in await cluster.says('netpol/in')) == blocked, rule


async def test_the_mistakes_of_a_policy_are_named(cluster):
    await cluster.set_up(pod(), service(port=8080))
    for spec, *phrases in (
        ({'podSelector': {'matchLabels': {'app': 'wbe'}}}, 'has no effect', 'closest labels on a pod are app=web'),
        ({'ingress': [{'ports': [{'port': 80}]}]}, 'blocks all connections to port 8080', "not the Service's port 80"),
        ({'ingress': [{}], 'egress': [{}], 'policyTypes': ['Ingress']}, 'policyTypes lacks Egress'),
        ({'ingress': [{'from': [{'podSelector': {'matchLabels': {'a': 'b'}}}]}]}, 'no pod in namespace default has'),
    ):
        await cluster.apply(policy(**spec))
        await cluster.says('netpol/in', *phrases)
    await cluster.apply(policy(ingress=[{'from': [{'podSelector': WEB}], 'ports': [{'port': 8000, 'endPort': 8080}]}]))
    assert (await cluster.ask(f'why/apis/{NETWORKING}/namespaces/default/networkpolicies/in'))['state'] == 'ok'


async def test_the_advised_commands_create_the_missing_classes(cluster):
    size = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    await cluster.set_up(
        make('PersistentVolumeClaim', 'data', spec=size | {'storageClassName': 'local-path'}),
        pod({'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]}),
        ingress(ingressClassName='traefik'),
        make(
            'Gateway',
            'g',
            GATEWAY_API,
            spec={
                'gatewayClassName': 'istio',
                'listeners': [{'name': 'web', 'port': 80, 'protocol': 'HTTP'}],
            },
        ),
    )
    for target in ('pod/x', 'ingress/web', 'gateway/g'):
        text = await cluster.says(target, 'Class "', 'does not exist')
        await cluster.set_up(json.loads(shlex.split(advised(text, 'echo'))[1]), wait='30s')
        assert 'Class "' not in await cluster.says(target)
    await cluster.says('pod/x', 'running and ready')


async def test_a_pod_whose_volume_cannot_be_provisioned_does_not_blame_the_scheduler(cluster):
    size = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    claim = make('PersistentVolumeClaim', 'data', spec=size | {'volumeMode': 'Block'})
    await cluster.set_up(claim, pod({'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]}))
    assert 'schedulerName' not in await cluster.says('pod/x', 'Block is not supported', 'has chosen a node')


async def test_an_ingress_shows_a_wrong_port_a_missing_certificate_and_the_warnings_that_still_hold(cluster):
    (*_, made) = await cluster.apply(service(), ingress(8080, tls=[{'secretName': 'tls'}]))
    about = {'kind': 'Ingress', 'namespace': 'default', 'name': 'web', 'uid': made['metadata']['uid']}

    async def report(name: str, kind: str, reason: str, message: str) -> None:
        event = make('Event', name, involvedObject=about, type=kind, reason=reason, message=message)
        await cluster.client.create(EVENTS, event | {'metadata': {'name': name, 'namespace': 'default'}})

    await report('a', 'Warning', 'NotServed', 'the port is taken')
    text = await cluster.says('ingress/web', 'Secret "tls" does not', 'no TCP port 8080. It has 80', 'port is taken')
    assert 'ingressClassName' not in text
    await report('b', 'Normal', 'Resolved', 'NotServed no longer applies: the port is taken')
    assert 'port is taken' not in await cluster.says('ingress/web')
    await report('c', 'Warning', 'InvalidAnnotation', 'mirror-target: it cannot be applied. All requests get 503')
    findings = (await cluster.ask('why/apis/networking.k8s.io/v1/namespaces/default/ingresses/web'))['findings']
    assert [one['severity'] for one in findings if one['reason'] == 'InvalidAnnotation'] == ['problem']


async def test_a_route_shows_a_missing_gateway_a_missing_backend_and_a_refusal_of_its_gateway(cluster):
    spec = {'parentRefs': [{'name': 'g'}], 'rules': [{'backendRefs': [{'name': 'web', 'port': 80}]}]}
    (route,) = await cluster.apply(make('HTTPRoute', 'r', GATEWAY_API, spec=spec))
    await cluster.says('httproute/r', 'Gateway "g" does not exist', 'Service "web" does not exist')
    refusal = {'type': 'Accepted', 'status': 'False', 'reason': 'NoMatchingListenerHostname', 'message': 'no match'}
    conditions = [refusal | {'lastTransitionTime': route['metadata']['creationTimestamp']}]
    parent = {'parentRef': route['spec']['parentRefs'][0], 'controllerName': 'a.b/c', 'conditions': conditions}
    await cluster.client.patch(HTTPROUTES, 'r', {'status': {'parents': [parent]}}, 'default', subresource='status')
    await cluster.says('httproute/r', 'At g, the route has Accepted=False: no match', 'Make spec.hostnames fit')
    listeners = [{'name': 'web', 'port': 80, 'protocol': 'HTTP'}]
    await cluster.apply(
        make('Gateway', 'g', GATEWAY_API, spec={'gatewayClassName': 'kubeling', 'listeners': listeners})
    )
    failed = [conditions[0] | {'type': kind, 'message': 'no Secret'} for kind in ('ResolvedRefs', 'Programmed')]
    status = {'listeners': [{'name': 'tls', 'attachedRoutes': 0, 'supportedKinds': [], 'conditions': failed}]}
    await cluster.client.patch(GATEWAYS, 'g', {'status': status}, 'default', subresource='status')
    assert (await cluster.says('httproute/r', 'Listener tls has ResolvedRefs=False')).count('no Secret') == 1
    await cluster.patch('httproute/r', {'spec': {'parentRefs': [{'name': 'g', 'sectionName': 'web'}]}})
    assert 'Listener tls' not in await cluster.says('httproute/r')


async def test_why_advises_deleting_the_broken_old_pod_that_a_stateful_set_waits_for(cluster):
    cluster.image('shop:bad', pull_error='manifest unknown')
    await cluster.set_up(workload(1, 'StatefulSet', image='shop:bad'))
    assert 'earlier template' not in await cluster.says('sts/web', 'could not be pulled')
    await cluster.set_up(workload(1, 'StatefulSet'))
    await cluster.says('sts/web', 'earlier template', '`kctl delete pod web-0 -n default`')


async def test_an_invalid_write_is_a_problem_only_while_the_object_is_missing(cluster):
    async def severities():
        findings = (await cluster.ask('why/api/v1/namespaces/default/configmaps/a'))['findings']
        return [finding['severity'] for finding in findings if finding['reason'] == 'Invalid']

    with pytest.raises(ApiError):
        await cluster.apply(make('ConfigMap', 'a', data={'?': ''}))
    await cluster.clock.advance('1s')
    assert await severities() == ['problem']
    await cluster.set_up(make('ConfigMap', 'a'), wait='1s')
    with pytest.raises(ApiError):
        await cluster.apply(make('ConfigMap', 'a', data={'?': ''}))
    await cluster.clock.advance('1s')
    assert await severities() == ['info']


async def test_the_eviction_of_a_deleted_pod_is_shown_only_to_those_who_may_read_its_history(cluster):
    await cluster.set_up(pod({'nodeSelector': {'no': 'node'}}), *role('pods'), wait='1s')
    status = {'phase': 'Failed', 'reason': 'Evicted', 'message': 'hunter2'}
    await cluster.client.patch(PODS, 'x', {'status': status}, 'default', subresource='status')
    await cluster.delete('pod/x')
    await cluster.clock.advance('1s')
    assert 'hunter2' not in await cluster.says('pod/x', 'was deleted', **EVE)
    await cluster.set_up(*role('pods', 'pods/history'), wait='1s')
    await cluster.says('pod/x', 'was evicted', 'hunter2', **EVE)


class OldestStage(Stage):
    def __init__(self) -> None:
        Cluster.__init__(self, seed=1, kubernetes='1.33')


async def test_a_taint_is_named_to_everybody_in_a_release_whose_scheduler_names_it():
    async with OldestStage() as cluster:
        for node in ('node-1', 'node-2'):
            await cluster.patch(f'node/{node}', {'spec': {'taints': [{'key': 'gpu', 'effect': 'NoSchedule'}]}})
        await cluster.set_up(pod(), *role('pods'), wait='1s')
        text = await cluster.says('pod/x', '{gpu: }', 'may not list nodes', **EVE)
        assert 'untolerated taint(s)' not in text
