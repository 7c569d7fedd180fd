"""The objects of the benchmark, and the requests for them. They are encoded before the measurement."""

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import orjson

from bench.control_plane.wires import JSON, Call, Wire
from kapi.schemas import protoencode
from kcore.features.gates import Gates
from kcore.meta.objects import Obj

APPS = 20
NODES = 50
GROUP = 'bench.example.com'
SERIAL = 'XXXXXXX'
"""The placeholder for an object's serial number.

The number has the same length, so that it fits into encoded protobuf.
"""
_TEXT = {'type': 'string'}
_NUMBER = {'type': 'integer', 'minimum': 0}


def _labels(app: int) -> dict[str, str]:
    return {'app.kubernetes.io/name': f'shop-{app}', 'app.kubernetes.io/version': f'1.{app}.0', 'tier': 'backend'}


def _metadata(app: int) -> Obj:
    return {'name': f'shop-{SERIAL}', 'labels': _labels(app), 'annotations': {f'{GROUP}/serial': f'serial-{SERIAL}'}}


def _pod_spec(app: int) -> Obj:
    """A web service, as a chart would write it."""
    container = {
        'name': 'server',
        'image': f'registry.example.com/shop/service-{app}:1.{app}.0',
        'args': ['--listen=:8080', '--config=/etc/shop/config.yaml'],
        'ports': [{'name': 'http', 'containerPort': 8080}],
        'env': [
            {'name': 'DATABASE', 'value': f'postgres://db-{app}.shop.svc:5432/shop'},
            {'name': 'POD_NAME', 'valueFrom': {'fieldRef': {'fieldPath': 'metadata.name'}}},
        ],
        'resources': {'requests': {'cpu': f'{50 + app}m', 'memory': '64Mi'}, 'limits': {'memory': '256Mi'}},
        'readinessProbe': {'httpGet': {'path': '/ready', 'port': 'http'}, 'periodSeconds': 5},
        'securityContext': {'allowPrivilegeEscalation': False, 'runAsNonRoot': True},
        'volumeMounts': [{'name': 'config', 'mountPath': '/etc/shop', 'readOnly': True}],
    }
    return {'containers': [container], 'volumes': [{'name': 'config', 'configMap': {'name': f'shop-{app}'}}]}


def pod(n: int) -> Obj:
    """A pod whose spec no other has. It names its node, so that its creation is one write on every side."""
    spec = _pod_spec(n % APPS) | {'nodeName': f'node-{n % NODES}'}
    spec['containers'][0]['env'].append({'name': 'SHARD', 'value': SERIAL})
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': _metadata(n % APPS), 'spec': spec}


def deployment(app: int, replicas: int) -> Obj:
    template = {'metadata': {'labels': _labels(app)}, 'spec': _pod_spec(app)}
    spec = {'replicas': replicas, 'selector': {'matchLabels': _labels(app)}, 'template': template}
    return {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': {'name': f'shop-{app}'}, 'spec': spec}


def node(n: int, at: str) -> Obj:
    capacity = {'cpu': '32', 'memory': '128Gi', 'pods': '110'}
    ready = {'type': 'Ready', 'status': 'True', 'lastHeartbeatTime': at, 'lastTransitionTime': at}
    return {
        'metadata': {'name': f'node-{n}', 'labels': {'kubernetes.io/hostname': f'node-{n}'}},
        'status': {'capacity': capacity, 'allocatable': capacity, 'conditions': [ready]},
    }


def database(n: int) -> Obj:
    """A custom resource, as an operator would define it."""
    app = n % APPS
    spec = {
        'engine': 'postgres',
        'version': f'17.{app}',
        'storage': {'size': f'{10 + app}Gi', 'className': 'fast'},
        'parameters': {'max_connections': str(100 + n), 'cluster_name': f'shop-{SERIAL}'},
        'users': [{'name': name, 'secretName': f'shop-{app}-{name}', 'roles': ['login']} for name in ('app', 'report')],
    }
    return {'apiVersion': f'{GROUP}/v1', 'kind': 'Database', 'metadata': _metadata(app), 'spec': spec}


def replica(n: int) -> Obj:
    """A database of the kind that a webhook converts, in its stored version."""
    return database(n) | {'kind': 'Replica'}


def definition() -> Obj:
    def record(*required: str, **properties: Obj) -> Obj:
        return {'type': 'object', 'properties': properties, 'required': required}

    user = record('name', name=_TEXT, secretName=_TEXT, roles={'type': 'array', 'items': _TEXT})
    spec = record(
        'engine',
        engine=_TEXT | {'enum': ['postgres', 'mysql']},
        version=_TEXT | {'pattern': r'^\d+\.\d+$'},
        replicas=_NUMBER | {'default': 3},
        storage=record('size', size=_TEXT, className=_TEXT),
        parameters={'type': 'object', 'additionalProperties': _TEXT},
        users={'type': 'array', 'items': user, 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['name']},
    )
    schema = {'openAPIV3Schema': record('spec', spec=spec, status=record(phase=_TEXT, readyReplicas=_NUMBER))}
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': schema, 'subresources': {'status': {}}}
    names = {'plural': 'databases', 'kind': 'Database'}
    return {
        'metadata': {'name': f'databases.{GROUP}'},
        'spec': {'group': GROUP, 'scope': 'Namespaced', 'names': names, 'versions': [version]},
    }


@dataclass(frozen=True)
class Kind:
    """A kind of object, and the requests for its objects, which are numbered."""

    collection: str
    """The path of the objects, with `{}` for the namespace."""
    make: Callable[[int], Obj]

    def path(self, namespace: str) -> bytes:
        return self.collection.format(namespace).encode()

    def creates(self, namespace: str, numbers: Iterator[int], wire: Wire, gates: Gates) -> Iterator[Call]:
        path = self.path(namespace)
        serial = SERIAL.encode()
        shapes = map(self.make, range(100))
        bodies = [orjson.dumps(obj) if wire.media == JSON else protoencode.encode(obj, gates) for obj in shapes]
        return (
            Call(b'POST', path, b'serial-%07d' % n, bodies[n % 100].replace(serial, b'%07d' % n), wire.media)
            for n in numbers
        )

    def gets(self, namespace: str, count: int) -> Iterator[Call]:
        path = self.path(namespace)
        return itertools.cycle([Call(b'GET', b'%b/shop-%07d' % (path, n), b'serial-%07d' % n) for n in range(count)])

    def patches(self, namespace: str, count: int, turns: Iterator[int]) -> Iterator[Call]:
        """Merge patches that go round the objects. Each sets an annotation to a new value."""
        path = self.path(namespace)
        change = b'{"metadata":{"annotations":{"turn":"%b"}}}'
        for turn in turns:
            mark = b'turn-%07d' % turn
            yield Call(
                b'PATCH', b'%b/shop-%07d' % (path, turn % count), mark, change % mark, b'application/merge-patch+json'
            )


PODS = Kind('/api/v1/namespaces/{}/pods', pod)
CUSTOM = Kind(f'/apis/{GROUP}/v1/namespaces/{{}}/databases', database)
STORED = Kind(f'/apis/{GROUP}/v1/namespaces/{{}}/replicas', replica)
CONVERTED = Kind(f'/apis/{GROUP}/v2/namespaces/{{}}/replicas', replica)
"""The same objects in a version that needs the webhook."""
