"""The URLs that `kctl url` prints for Services and Ingresses, and why it prints none."""

import json
from types import SimpleNamespace

import pytest

from kcore.contracts.balancer import CONDITION
from kcore.env import Env
from kctl.verbs.lib.watching import states
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout
from kubeling.cluster.settings.model import ClusterSettings

NO_NODE = 'error: the cluster has no node with real pods on this machine; `kctl port-forward` reaches it from here\n'
FULL = {'type': CONDITION, 'status': 'False', 'reason': 'Full', 'message': 'the pool is full'}
REFUSED = {'conditions': [FULL | {'lastTransitionTime': '2026-01-01T00:00:00Z'}]}
BACKEND = {'service': {'name': 'web', 'port': {'number': 80}}}


def at(ip):
    return {'loadBalancer': {'ingress': [{'ip': ip}]}}


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A local cluster. An object that is waited for gets its entry of `statuses`, and then the time is over."""
    layout = Layout(tmp_path)
    layout.save(Env.real())
    made = SimpleNamespace(layout=layout, statuses={'web-url': at('127.0.0.9')}, taken=set())

    def before_and_after(session, target, within_s):
        yield from states(session, target, 0)
        patch = {'status': made.statuses.get(target.name, {})}
        session.http.call(
            'PATCH', f'{target.path}/status', None, patch, {'Content-Type': 'application/merge-patch+json'}
        )
        yield from states(session, target, 0)

    monkeypatch.setattr('kctl.verbs.url.states', before_and_after)
    monkeypatch.setattr('kctl.verbs.url.data_of', lambda *_: tmp_path)
    monkeypatch.setattr('kctl.verbs.url.IS_LINUX', True)
    monkeypatch.setattr('kcore.ports.is_taken', lambda address, port, protocol: port in made.taken)
    return made


def create(space, version, kind, spec):
    obj = {'apiVersion': version, 'kind': kind, 'metadata': {'name': 'web'}, 'spec': spec}
    done = space('create', '-f', '-', stdin=json.dumps(obj))
    assert done.code == 0, done.err


def service(space, **spec):
    create(space, 'v1', 'Service', {'selector': {'app': 'web'}, 'ports': [{'port': 80}], **spec})


def ingress(space, **spec):
    create(space, 'networking.k8s.io/v1', 'Ingress', {'defaultBackend': BACKEND, **spec})


def rule(host, *paths):
    entries = [{'path': path, 'pathType': 'ImplementationSpecific', 'backend': BACKEND} for path in paths]
    return {'host': host} | ({'http': {'paths': entries}} if paths else {})


def test_a_load_balancer_has_a_url_for_each_tcp_port_and_gets_no_second_service(machine, space):
    ports = [
        {'name': 'plain', 'port': 80},
        {'name': 'dns', 'port': 53, 'protocol': 'UDP'},
        {'name': 'usual', 'port': 443},
        {'name': 'https', 'port': 81},
        {'name': 'declared', 'port': 82, 'appProtocol': 'https'},
    ]
    service(space, type='LoadBalancer', ports=ports)
    machine.statuses['web'] = {'loadBalancer': {'ingress': [{'hostname': 'lb.test'}]}}
    urls = ['http://lb.test:80', 'https://lb.test:443', 'https://lb.test:81', 'https://lb.test:82']
    assert space('url', 'web').out.split() == urls
    assert space('get', 'services', '-o', 'name').out == 'service/web\n'


@pytest.mark.parametrize(
    ('spec', 'status'),
    [({}, {}), ({'type': 'LoadBalancer'}, REFUSED), ({'type': 'LoadBalancer', 'loadBalancerClass': 'a.test/b'}, {})],
    ids=['cluster ip', 'refused', 'another class'],
)
def test_any_other_service_is_reached_through_a_load_balancer_with_the_same_pods(machine, space, spec, status):
    service(space, ports=[{'name': 'a', 'port': 80, 'targetPort': 8000}, {'name': 'b', 'port': 443}], **spec)
    machine.statuses['web'] = status
    assert space('url', 'web').out.split() == ['http://127.0.0.9:18080', 'https://127.0.0.9:18081']
    beside = json.loads(space('get', 'service/web-url', '-o', 'json').out)['spec']
    assert beside['selector'] == {'app': 'web'}
    assert [(port['port'], port['targetPort']) for port in beside['ports']] == [(18080, 8000), (18081, 443)]


def test_a_url_avoids_the_ports_of_other_programs_and_then_stays(machine, space):
    service(space, ports=[{'name': 'a', 'port': 80}, {'name': 'b', 'port': 81}])
    machine.taken = {18081}
    urls = ['http://127.0.0.9:18180', 'http://127.0.0.9:18181']
    assert space('url', 'web').out.split() == urls
    machine.taken = set()
    assert space('url', 'web').out.split() == urls


def test_a_refusal_is_reported_with_its_reason_and_its_ports_are_not_kept(machine, space):
    service(space)
    machine.statuses['web-url'] = REFUSED
    machine.taken = {18080}
    assert space('url', 'web').err == 'error: service/web-url gets no address: the pool is full\n'
    machine.taken = set()
    space('url', 'web')
    assert space('get', 'service/web-url', '-o', 'jsonpath={.spec.ports[*].port}').out == '18080'


@pytest.mark.usefixtures('machine')
@pytest.mark.parametrize(
    ('spec', 'error'),
    [
        ({'ports': [{'port': 53, 'protocol': 'UDP'}]}, 'has no TCP port'),
        ({'type': 'ExternalName', 'externalName': 'a.test', 'ports': []}, 'has no TCP port'),
        ({'selector': {}}, 'has no selector; `kctl shell` reaches it'),
        ({'type': 'LoadBalancer'}, 'got no address within 30 s; `kctl why service/web` says why'),
    ],
)
def test_a_service_that_cannot_have_a_url_is_refused(space, spec, error):
    service(space, **spec)
    done = space('url', 'web')
    assert (done.code, done.out, done.err) == (1, '', f'error: service/web {error}\n')
    assert space('get', 'services', '-o', 'name').out == 'service/web\n'


def test_another_kind_has_no_url(kctl):
    assert 'deployment.apps/web is neither a Service nor an Ingress' in kctl('url', 'deploy/web').err


@pytest.mark.parametrize('where', ['elsewhere', 'deleted', 'not on Linux', 'in a container', 'without nodes'])
def test_only_a_cluster_with_pods_on_this_machine_has_urls(machine, space, monkeypatch, where):
    service(space)
    data = machine.layout.data
    changes = {
        'elsewhere': lambda: monkeypatch.setattr('kctl.verbs.url.data_of', lambda *_: None),
        'deleted': (data / 'cluster.json').unlink,
        'not on Linux': lambda: monkeypatch.setattr('kctl.verbs.url.IS_LINUX', False),
        'in a container': (data / CONTAINER_FILE).touch,
        'without nodes': lambda: Layout(data, ClusterSettings(nodes=0)).save(Env.real()),
    }
    changes[where]()
    assert space('url', 'web').err == NO_NODE


@pytest.fixture
def built_in(machine, kctl):
    """The Service of the built-in ingress, which has also given the Ingress `web` its address."""
    own = ('-n', 'kube-system')
    machine.statuses['web'] = at('127.0.0.7')
    assert kctl(*own, 'create', 'service', 'loadbalancer', 'kubeling-ingress', '--tcp=80').code == 0
    patch = json.dumps({'status': at('127.0.0.7')})
    assert kctl(*own, 'patch', 'service/kubeling-ingress', '--subresource=status', '-p', patch).code == 0
    yield
    assert kctl(*own, 'delete', 'service/kubeling-ingress').code == 0


@pytest.mark.usefixtures('built_in')
def test_an_ingress_has_a_url_on_localhost_for_each_host_with_its_shortest_path(machine, space):
    rules = [
        rule('shop.test', '/a/long', '/z'),
        rule('shop.test', '/z'),
        rule('safe.test', '/api(/|$)(.*)'),
        rule('*.wild.test'),
        rule('own.localhost', '', '/a'),
        rule('localhost', '/b'),
        rule('', '/c'),
    ]
    ingress(space, rules=rules, tls=[{'hosts': ['safe.test']}, {'secretName': 'any'}])
    plain, secure = machine.layout.ingress_ports
    assert space('url', 'ingress/web').out.split() == [
        f'http://shop.test.localhost:{plain}/z',
        f'https://safe.test.localhost:{secure}/api',
        f'http://www.wild.test.localhost:{plain}/',
        f'http://own.localhost:{plain}/',
        f'http://localhost:{plain}/b',
        f'http://localhost:{plain}/c',
    ]


@pytest.mark.usefixtures('built_in')
def test_an_ingress_without_rules_is_at_localhost_unless_another_program_has_one_of_its_ports(machine, space):
    ingress(space)
    assert space('url', 'ingress/web').out == f'http://localhost:{machine.layout.ingress_ports[0]}/\n'
    for port in machine.layout.ingress_ports:
        machine.taken = {port}
        assert space('url', 'ingress/web').err.startswith(f'error: another program has the port {port},')


@pytest.mark.usefixtures('built_in')
@pytest.mark.parametrize(
    ('status', 'error'), [({}, 'is not served after 30 s'), (at('127.0.0.8'), 'belongs to another controller')]
)
def test_an_ingress_without_the_built_in_address_has_no_url(machine, space, status, error):
    ingress(space)
    machine.statuses['web'] = status
    assert space('url', 'ingress/web').err.startswith(f'error: ingress.networking.k8s.io/web {error}')


def test_a_missing_built_in_service_is_told_from_one_that_the_user_may_not_read(machine, space):
    ingress(space)
    machine.statuses['web'] = at('127.0.0.7')
    assert 'belongs to another controller' in space('url', 'ingress/web').err
    assert space('create', 'role', 'r', '--verb=get,list,patch', '--resource=ingresses,ingresses/status').code == 0
    assert space('create', 'rolebinding', 'r', '--role=r', '--user=tenant').code == 0
    assert '"kubeling-ingress" is forbidden' in space('url', 'ingress/web', '--as=tenant').err


def test_an_agent_has_no_url_for_an_ingress(machine, space, monkeypatch):
    ingress(space)
    monkeypatch.setattr(Layout, 'is_server', False)
    assert space('url', 'ingress/web').err.startswith('error: only servers run the ingress')
