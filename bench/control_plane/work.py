"""The work that one control plane is given, and what it costs."""

import contextlib
import datetime
import itertools
import time
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

import orjson

from bench.common import now, percentile
from bench.control_plane import converter, injector, objects
from bench.control_plane.load import Account, Audience, Broadcast, Session
from bench.control_plane.objects import CONVERTED, CUSTOM, PODS, STORED, Kind
from bench.control_plane.planes import Plane, wait_for
from bench.control_plane.wires import JSON, JSON_1, JSON_2, PROTOBUF_2, Call, Wire, WrongAnswer
from kclient import kubeconfig
from kcore.env import Env

CLIENTS = 50
INJECTED_CLIENTS = 10
"""kube-apiserver keeps 25 idle connections to a webhook, so more clients would make it pay for new handshakes."""
LISTERS = 4
WRITERS = 10
"""The number of concurrent writers in the watch cases.

kube-apiserver may drop a watcher that is more than ten changes behind.
"""
STOCK, CREATED, DEPLOYED = NAMESPACES = 'stock', 'created', 'deployed'
NEW_DEFINITION_S = 6.0
"""How long a CustomResourceDefinition counts as new.

While it is new, kube-apiserver delays each create by two seconds.
"""
RBAC = '/apis/rbac.authorization.k8s.io/v1'
Measured = dict[str, float]


@dataclass(frozen=True)
class Sizes:
    objects: int = 3_500
    watchers: int = 500
    replicas: int = 100
    idle_s: float = 3.0


class Meter:
    """The cost of the operations whose latencies are put into `times`."""

    def __init__(self, plane: Plane) -> None:
        self._plane = plane
        self.times: list[float] = []

    @contextlib.contextmanager
    def running(self, writes_min: int = 0) -> Iterator[None]:
        """Measure the block's duration, CPU time and writes.

        The CPU time counts beyond the last answer, until `writes_min` writes are done and the control plane is at rest.
        """
        plane = self._plane
        plane.settle()
        revision = plane.revision()
        cpu = plane.cpu_s()
        own = time.process_time()
        began = now()
        yield
        self._seconds = now() - began
        self._own = time.process_time() - own
        if writes_min:
            wait_for(f'{writes_min} writes', lambda: plane.revision() >= revision + writes_min)
        plane.settle()
        self._cpu = plane.cpu_s() - cpu
        self._writes = plane.revision() - revision

    def figures(self) -> Measured:
        count = len(self.times)
        cpu = self._cpu.total()
        return {
            'ops_per_s': count / self._seconds,
            'cpu_us': cpu / count * 1e6,
            'p99_ms': percentile(sorted(self.times), 0.99) * 1000,
            'generator_percent': 100 * self._own / (self._own + cpu),
            'writes': self._writes / count,
            **{f'{role}_us': self._cpu[role] / count * 1e6 for role in ('api', 'store', 'manager')},
        }


class Work:
    """The workloads for one control plane.

    The methods from `create` on each measure one row. They raise WrongAnswer.
    """

    def __init__(self, plane: Plane, sizes: Sizes, seconds: float) -> None:
        self._plane = plane
        self._sizes = sizes
        self._seconds = seconds
        self._numbers = itertools.count()
        self._stocked: set[Kind] = set()
        wait_for('the controllers', lambda: plane.has('/api/v1/namespaces/default/serviceaccounts/default'))
        self.start_s = now() - plane.began

    def idle_mb(self) -> float:
        time.sleep(self._sizes.idle_s)
        self._plane.settle()
        return self._plane.pss_mb()

    def prepare(self) -> None:
        """Create the definition, the nodes, the namespaces, and the ServiceAccount that sends the load."""
        plane = self._plane
        at = f'{datetime.datetime.now(datetime.UTC):%FT%TZ}'
        plane.ask('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', objects.definition())
        self._defined = now()
        for n in range(objects.NODES):
            plane.ask('POST', '/api/v1/nodes', objects.node(n, at))
        for name in NAMESPACES:
            plane.ask('POST', '/api/v1/namespaces', {'metadata': {'name': name}})
        self._account = self._authorize()
        for path in (f'/api/v1/namespaces/{name}/serviceaccounts/default' for name in NAMESPACES):
            wait_for(path, lambda path=path: plane.has(path))
        wait_for('the definition', lambda: plane.has(CUSTOM.path(STOCK).decode()))
        nodes = '/api/v1/nodes'
        wait_for('untainted nodes', lambda: not any(n['spec'].get('taints') for n in plane.ask('GET', nodes)['items']))

    def _authorize(self) -> Account:
        plane = self._plane
        named = {'metadata': {'name': 'load'}}
        accounts = '/api/v1/namespaces/default/serviceaccounts'
        rule = {
            'apiGroups': ['', 'apps', objects.GROUP],
            'resources': ['pods', 'deployments', 'databases', 'replicas'],
            'verbs': ['create', 'get', 'list', 'watch', 'patch'],
        }
        binding = {
            'roleRef': {'apiGroup': 'rbac.authorization.k8s.io', 'kind': 'ClusterRole', 'name': 'load'},
            'subjects': [{'kind': 'ServiceAccount', 'name': 'load', 'namespace': 'default'}],
        }
        plane.ask('POST', accounts, named)
        plane.ask('POST', f'{RBAC}/clusterroles', named | {'rules': [rule]})
        plane.ask('POST', f'{RBAC}/clusterrolebindings', named | binding)
        token = plane.ask('POST', f'{accounts}/load/token', {'spec': {'expirationSeconds': 86_400}})['status']['token']
        config = kubeconfig.load(plane.kubeconfig, Env.real())
        return Account(urlsplit(config.servers[0]).port, config.ca_data.decode(), token)

    def _session(self, wire: Wire) -> contextlib.closing[Session]:
        return contextlib.closing(Session(self._account, wire))

    def _stock(self, kind: Kind) -> None:
        """Create the objects that are read and changed. This also warms the servers."""
        if kind not in self._stocked:
            self._stocked.add(kind)
            wire = self._plane.wire if kind is PODS else JSON_1
            creates = kind.creates(STOCK, iter(range(self._sizes.objects)), wire, self._plane.admin.gates)
            with self._session(wire) as load:
                load.calls(load.connect(CLIENTS), creates)

    def _calls(self, wire: Wire, clients: int, calls: Iterator[Call]) -> Measured:
        meter = Meter(self._plane)
        with self._session(wire) as load:
            connections = load.connect(clients)
            load.calls(connections, itertools.islice(calls, clients))
            with meter.running():
                meter.times = load.calls(connections, calls, self._seconds)
        return meter.figures()

    def create(self, kind: Kind, wire: Wire, clients: int = CLIENTS) -> Measured:
        if kind is CUSTOM:
            time.sleep(max(0, self._defined + NEW_DEFINITION_S - now()))
        return self._calls(wire, clients, kind.creates(CREATED, self._numbers, wire, self._plane.admin.gates))

    def inject(self) -> Measured:
        """Measure the creation of pods through a mutating webhook, with client-go's encoding."""
        creates = PODS.creates(CREATED, self._numbers, PROTOBUF_2, self._plane.admin.gates)
        checked = (call._replace(mark=injector.SIDECAR.encode()) for call in creates)
        with injector.injecting(self._plane):
            return self._calls(PROTOBUF_2, INJECTED_CLIENTS, checked)

    @contextlib.contextmanager
    def _converting(self) -> Iterator[None]:
        """Stock the kind that a webhook converts."""
        with converter.converting(self._plane):
            self._stock(STORED)
            yield
        self._stocked.remove(STORED)

    def get_converted(self) -> Measured:
        """Measure gets in a version that is not stored, with client-go's encoding."""
        with self._converting():
            return self._calls(JSON_2, INJECTED_CLIENTS, CONVERTED.gets(STOCK, self._sizes.objects))

    def list_converted(self) -> Measured:
        """Measure consistent lists in a version that is not stored."""
        with self._converting():
            return self._lists(CONVERTED.path(STOCK), JSON_2)

    def get(self, kind: Kind, wire: Wire) -> Measured:
        self._stock(kind)
        return self._calls(wire, CLIENTS, kind.gets(STOCK, self._sizes.objects))

    def patch(self, kind: Kind, wire: Wire) -> Measured:
        self._stock(kind)
        return self._calls(wire, CLIENTS, kind.patches(STOCK, self._sizes.objects, self._numbers))

    def list(self, kind: Kind, wire: Wire) -> Measured:
        """Measure lists as an informer asks for them, which both sides answer from their caches."""
        self._stock(kind)
        return self._lists(kind.path(STOCK) + b'?resourceVersion=0', wire)

    def _lists(self, path: bytes, wire: Wire) -> Measured:
        def complete() -> bytes:
            listed = self._plane.admin.read(path.decode(), wire.media.decode())
            return listed if listed.count(b'serial-') == self._sizes.objects else b''

        size_min = len(wait_for('a complete list', complete)) - 100  # the list's own metadata may vary
        return self._calls(wire, LISTERS, itertools.repeat(Call(b'GET', path, b'serial-', size_min=size_min)))

    def _from_now(self, kind: Kind, namespace: str) -> bytes:
        path = kind.path(namespace)
        version = self._plane.ask('GET', f'{path.decode()}?limit=1')['metadata']['resourceVersion']
        return b'%b?watch=true&resourceVersion=%b' % (path, version.encode())

    def watch(self, kind: Kind, wire: Wire) -> Measured:
        """Measure the delivery of patches to watchers.

        An operation is one event at one watcher. Its cost includes its share of the patch.
        """
        self._stock(kind)
        meter = Meter(self._plane)
        with self._session(wire) as load:
            broadcast = Broadcast(load, kind.patches(STOCK, self._sizes.objects, self._numbers))
            broadcast.open(self._from_now(kind, STOCK), self._sizes.watchers, WRITERS)
            with meter.running():
                broadcast.run(self._seconds)
        meter.times = broadcast.latencies()
        return meter.figures()

    def deploy(self) -> Measured:
        """Measure how fast the pods of new Deployments are created and bound.

        An operation is one pod. Its latency lasts from the first Deployment's creation to the pod's binding.

        Each node's pods are watched, as its agent would.
        """
        replicas = self._sizes.replicas
        meter = Meter(self._plane)
        path = f'/apis/apps/v1/namespaces/{DEPLOYED}/deployments'.encode()
        pods = objects.APPS * replicas
        bodies = [orjson.dumps(objects.deployment(app, replicas)) for app in range(objects.APPS)]
        watch = self._from_now(PODS, DEPLOYED)
        bound = list[float]()
        with self._session(self._plane.wire) as load:
            for n in range(objects.NODES):
                agent = Audience(load, lambda: bound.append(now()))
                agent.watch(b'%b&fieldSelector=spec.nodeName%%3Dnode-%d' % (watch, n), 1)
            clients = load.connect(1)
            with meter.running(writes_min=3 * pods):  # its creation, its binding and its Event
                began = now()
                load.calls(clients, (Call(b'POST', path, b'RollingUpdate', body, JSON) for body in bodies))
                load.until(lambda: len(bound) >= pods)
        if len(bound) != pods:
            raise WrongAnswer(f'{pods} bindings caused {len(bound)} events')
        events = f'/api/v1/namespaces/{DEPLOYED}/events?fieldSelector=reason%3DScheduled'
        wait_for('an Event for each pod', lambda: len(self._plane.ask('GET', events)['items']) == pods)
        meter.times = [at - began for at in bound]
        return meter.figures()
