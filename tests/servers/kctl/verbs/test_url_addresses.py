"""The URLs that `kctl url` prints for Services and Ingresses, and why it prints none."""

import json
from types import SimpleNamespace

import pytest

from kcore.env import Env
from kctl.verbs.lib.watching import states
from kubeling.cluster.directory import urls
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout
from kubeling.cluster.settings.model import ClusterSettings

NO_NODE = 'error: the cluster has no node with real pods on this machine; `kctl port-forward` reaches it from here\n'
BACKEND = {'service': {'name': 'web', 'port': {'number': 80}}}


def at(ip):
    return {'loadBalancer': {'ingress': [{'ip': ip}]}}


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A local cluster. An object that is waited for gets its entry of `statuses`, and then the time is over."""
    layout = Layout(tmp_path)
    layout.save(Env.real())
    made = SimpleNamespace(layout=layout, statuses={}, taken=set(), awaited=[])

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
    monkeypatch.setattr('kctl.verbs.url.await_agents', lambda layout, given, env: made.awaited.extend(given))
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


def endpoints(space, port_name, *, ready):
    piece = {
        'apiVersion': 'discovery.k8s.io/v1',
        'kind': 'EndpointSlice',
        'metadata': {'name': f'web-{port_name}', 'labels': {'kubernetes.io/service-name': 'web'}},
        'addressType': 'IPv4',
        'ports': [{'name': port_name, 'port': 8080}],
        'endpoints': [{'addresses': ['10.244.0.2'], 'conditions': {'ready': ready}}],
    }
    assert space('apply', '-f', '-', stdin=json.dumps(piece)).code == 0


@pytest.mark.parametrize('spec', [{}, {'type': 'LoadBalancer'}, {'clusterIP': 'None'}, {'selector': {}}], ids=str)
def test_every_kind_of_service_gets_a_port_of_localhost_and_no_object_changes(machine, space, spec):
    service(space, ports=[{'name': 'a', 'port': 80}, {'name': 'b', 'port': 53, 'protocol': 'UDP'}], **spec)
    before = space('get', 'services', '-o', 'json').out
    printed = space('url', 'web').out
    assert [printed] == [f'http://127.0.0.1:{port}\n' for port in machine.awaited]
    assert json.loads(space('get', 'services', '-o', 'json').out)['items'] == json.loads(before)['items']


@pytest.mark.usefixtures('machine')
def test_a_url_has_the_scheme_of_its_port(space):
    cases = [
        ({'name': 'plain'}, 'http'),
        ({'name': 'usual', 'port': 443}, 'https'),
        ({'name': 'behind', 'targetPort': 8443}, 'https'),
        ({'name': 'https-admin'}, 'https'),
        ({'name': 'named', 'targetPort': 'https'}, 'https'),
        ({'name': 'http', 'port': 8443}, 'http'),
        ({'name': 'tcp-postgresql'}, 'postgresql'),
        ({'name': 'cache', 'port': 6379}, 'redis'),
        ({'name': 'redis-metrics'}, 'http'),
        ({'name': 'https', 'appProtocol': 'kubernetes.io/h2c'}, 'http'),
        ({'name': 'declared', 'appProtocol': 'HTTPS'}, 'https'),
        ({'name': 'other', 'appProtocol': 'imaps'}, 'imaps'),
        ({'name': 'no-scheme', 'appProtocol': 'a_b'}, 'http'),
    ]
    service(space, ports=[{'port': number} | port for number, (port, _) in enumerate(cases, 80)])
    assert [url.partition(':')[0] for url in space('url', 'web').out.split()] == [scheme for _, scheme in cases]


@pytest.mark.usefixtures('machine')
def test_the_ports_without_a_ready_pod_are_named_beside_the_urls(space):
    service(space, ports=[{'name': 'a', 'port': 80}, {'name': 'b', 'port': 81}])
    warning = 'Warning: no ready pod serves port {} of service/web; `kctl why service/web` says why\n'
    done = space('url', 'web')
    assert (done.code, len(done.out.split()), done.err) == (0, 2, warning.format('80, 81'))
    endpoints(space, 'a', ready=True)
    endpoints(space, 'b', ready=False)
    assert space('url', 'web').err == warning.format(81)
    endpoints(space, 'b', ready=True)
    assert space('url', 'web').err == ''


@pytest.mark.parametrize(
    ('spec', 'error'),
    [
        ({'ports': [{'port': 53, 'protocol': 'UDP'}]}, 'has no TCP port'),
        ({'type': 'ExternalName', 'externalName': 'a.test'}, 'is only another name for a.test'),
    ],
)
def test_a_service_that_cannot_have_a_url_is_refused(machine, space, spec, error):
    service(space, **spec)
    done = space('url', 'web')
    assert (done.code, done.out, done.err) == (1, '', f'error: service/web {error}\n')
    assert not machine.layout.url_file.exists()


@pytest.mark.usefixtures('machine')
def test_a_url_that_no_agent_serves_is_not_printed(space, monkeypatch):
    monkeypatch.setattr('kctl.verbs.url.await_agents', urls.await_agents)
    monkeypatch.setattr(urls, 'TAKEN_S', 0.06)
    service(space)
    done = space('url', 'web')
    assert (done.code, done.out) == (1, '')
    assert done.err.startswith('error: service/web gets no URL: no node agent of this machine serves it.')


def test_upstreams_api_server_is_not_asked_whether_the_cluster_has_caught_up(machine, space, monkeypatch):
    monkeypatch.setattr('kcore.contracts.catchup.CAUGHT_UP_PATH', '/unknown')
    service(space)
    assert space('url', 'web').code == 1
    monkeypatch.setattr(ClusterSettings, 'is_upstream', True)
    assert space('url', 'web').out == f'http://127.0.0.1:{machine.awaited[0]}\n'


def test_a_cluster_in_a_container_on_a_mac_has_urls_at_the_ports_that_its_engine_publishes(machine, space, monkeypatch):
    monkeypatch.setattr('kctl.verbs.url.IS_LINUX', False)
    monkeypatch.setattr('kctl.verbs.url.await_agents', urls.await_agents)
    (machine.layout.data / CONTAINER_FILE).touch()
    published = urls.ports_for_container(machine.layout, Env.real())
    service(space)
    assert space('url', 'web').out == f'http://127.0.0.1:{published[0]}\n'
    ingress(space)
    assert '--publish 8080:80' in space('url', 'ingress/web').err


def test_another_kind_has_no_url(kctl):
    assert 'deployment.apps/web is neither a Service nor an Ingress' in kctl('url', 'deploy/web').err


@pytest.mark.parametrize('where', ['elsewhere', 'deleted', 'not on Linux', 'without nodes'])
def test_only_a_cluster_with_pods_on_this_machine_has_urls(machine, space, monkeypatch, where):
    service(space)
    data = machine.layout.data
    changes = {
        'elsewhere': lambda: monkeypatch.setattr('kctl.verbs.url.data_of', lambda *_: None),
        'deleted': (data / 'cluster.json').unlink,
        'not on Linux': lambda: monkeypatch.setattr('kctl.verbs.url.IS_LINUX', False),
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
