"""The inputs and results of one planning pass, and the look-ups that Ingress and Gateway API share."""

import asyncio
import base64
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, MutableMapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from itertools import islice
from typing import Literal, NamedTuple

from kclient.store import Store
from kcore.contracts.balancer import entries_of
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.ingress import EXTERNAL_NAMES_ANNOTATION, GROUP, REFERENCEGRANTS, ConditionVerdict
from kcore.contracts.machines import ROLE_LABEL
from kcore.contracts.nat64 import to_ipv4_if_nat64
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, NODES, SECRETS, SERVICES, Resource
from kcore.meta.objects import Obj, annotations_of, key_of, labels_of, namespace_of, spec_of, status_of, uid_of
from kingress.plan.shares import ProxyQuota
from kingress.routing import certificates
from kingress.routing.forwardauth import SubrequestSender
from kingress.routing.nginx import RecordCase
from kingress.routing.rates import ClientCounts
from kingress.routing.table import Address, Backend, BackendProtocol, PortSite

SECRET_KEYS = 'tls.crt', 'tls.key', 'ca.crt', 'ca.crl', 'auth'
"""The only keys of Secrets that the cache keeps."""
CONFIG_BYTES_MAX = 8192
"""The cache keeps only `ca.crt` of a ConfigMap with more data, and marks it with the field `isPartial`."""
NAMESPACE_INDEX = 'namespace'
SLICE_S = 0.005
"""The time that planning may run before it lets the proxy serve requests."""
WARNINGS_MAX = 10
"""Most warnings about one object with one reason."""
WIRES = {
    'http': BackendProtocol(),
    'https': BackendProtocol(tls=True),
    'grpc': BackendProtocol(http2=True),
    'grpcs': BackendProtocol(http2=True, tls=True),
    'kubernetes.io/h2c': BackendProtocol(http2=True),
    'kubernetes.io/wss': BackendProtocol(tls=True),
}
"""The backend protocols, by a port's appProtocol or by the annotation backend-protocol."""
_SERVICE_NAME = re.compile(r'([^.]+)\.([^.]+)\.svc(?:\.(.+?)\.?)?')


class Unusable(ValueError):
    """A part of an object cannot be served. `reason` is for its condition or event."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason
        self.verdict = ConditionVerdict(False, reason, message)


class PlannedWrite(NamedTuple):
    """A change to an API object that the plan asks for."""

    verb: Literal['create', 'update', 'status', 'delete']
    resource: Resource
    obj: Obj
    cause: Obj
    """The object that gets an event if the write is refused."""


class Port(NamedTuple):
    number: int
    protocol: str = 'TCP'


def service_key(host: str, domain: str) -> str:
    """The key of the Service with this DNS name; empty for any other name."""
    found = _SERVICE_NAME.fullmatch(host)
    return f'{found[2]}/{found[1]}' if found and found[3] in (None, domain) else ''


def service_of(ingress: Obj, backend: Obj) -> tuple[str, int | str]:
    """The key and the port of the Service in a backend of an Ingress. Raises Unusable."""
    if 'service' not in backend:
        raise Unusable('InvalidKind', 'only Services can be backends')
    port = backend['service']['port']
    return f'{namespace_of(ingress)}/{backend["service"]["name"]}', port.get('number') or port['name']


def by_age(obj: Obj) -> tuple[str, str]:
    return obj['metadata']['creationTimestamp'], key_of(obj)


def machine_of(node: Obj) -> tuple[bool, list[str]]:
    """Whether a node's machine is a server, and the node's addresses."""
    return ROLE_LABEL in labels_of(node), [one['address'] for one in status_of(node).get('addresses') or ()]


@dataclass
class RoutingPlan:
    """One planning pass: the cached objects that it reads, and the sites, writes and warnings that it produces."""

    stores: Mapping[Resource, Store]
    now: datetime
    new_id: Callable[[], str]
    unbound: Mapping[tuple[str, Address], OSError]
    """The protocols and addresses at which this process failed to listen, each with its error."""
    shares: ProxyQuota
    clock: Callable[[], float]
    ask: SubrequestSender
    record_case: RecordCase
    domain: str = CLUSTER_DOMAIN
    localhost_port: int = 0
    client_counts: MutableMapping[str, ClientCounts] = field(default_factory=dict)
    """The state of the rate limits, by the uid of their Ingress. All plans of a process share it."""

    sites: dict[str, dict[Address, PortSite]] = field(default_factory=lambda: {'TCP': {}, 'UDP': {}})
    writes: dict[str, PlannedWrite] = field(default_factory=dict)
    warnings: dict[tuple[str, str, str], Obj] = field(default_factory=dict)
    """The object to warn about, by (uid, reason, message)."""
    read: set[tuple[Resource, str]] = field(default_factory=set)
    """Objects that were looked up by key, whether they exist or not."""
    services: set[str] = field(default_factory=set)
    """The Services that hold the proxy's addresses."""
    closed: dict[str, list[str]] = field(default_factory=dict)
    """Why objects cannot be served as written, by their uids. Their requests get an error, and no other rule."""
    _warned: Counter[tuple[str, str]] = field(default_factory=Counter)
    _ports: dict[tuple[str, str], dict[int | str, Obj]] = field(default_factory=dict)
    _grants: dict[tuple[str, str, str], set[tuple[str, str | None]]] = field(default_factory=dict)
    _resumed: float = 0

    async def pause(self) -> None:
        """Let the proxy serve for a moment. The caches may change meanwhile, which causes another plan."""
        if self.clock() - self._resumed > SLICE_S:
            await asyncio.sleep(0)
            self._resumed = self.clock()

    @cached_property
    def agents(self) -> set[str]:
        """The addresses of machines without a proxy. A local cluster labels no server, and has none of these."""
        machines = [machine_of(node) for node in self.stores[NODES].list()]
        servers = {address for is_server, addresses in machines if is_server for address in addresses}
        return {address for _, addresses in machines for address in addresses} - servers if servers else set()

    def entries(self, service: Obj) -> list[Obj]:
        """The load balancer addresses at which a proxy can listen."""
        return [
            entry
            for entry in entries_of(service)
            if entry.get('ip') and to_ipv4_if_nat64(entry['ip']) not in self.agents
        ]

    def get(self, resource: Resource, key: str) -> Obj | None:
        self.read.add((resource, key))
        return self.stores[resource].get(key)

    def oldest_first(self, resource: Resource) -> list[Obj]:
        """The objects of a resource, oldest first, which is their order of precedence in conflicts."""
        return sorted(self.stores[resource].list(), key=by_age)

    def write(self, write: PlannedWrite) -> None:
        self.writes[f'{write.resource.kind} {key_of(write.obj)}'] = write

    def set_status(self, resource: Resource, obj: Obj, status: Obj) -> None:
        if status != status_of(obj):
            self.write(PlannedWrite('status', resource, {**obj, 'status': status}, obj))

    def warn(self, obj: Obj, reason: str, message: str) -> None:
        key = uid_of(obj), reason, message
        if key not in self.warnings and self._warned[key[:2]] < WARNINGS_MAX:
            self._warned[key[:2]] += 1
            self.warnings[key] = obj

    def close(self, obj: Obj, reason: str, message: str) -> None:
        self.closed.setdefault(uid_of(obj), []).append(message)
        self.warn(obj, reason, message)

    @contextmanager
    def alone(self, obj: Obj) -> Iterator[None]:
        """Confine an error to one object, so that the others are served.

        Users may replace CRDs, so any shape can occur.
        """
        try:
            yield
        except Exception as e:
            self.close(obj, 'NotServed', f'the object has an unexpected shape ({type(e).__name__}: {e})')

    def backend(self, key: str, port: int | str, *, alias: bool = True, protocol: str = 'TCP') -> Backend:
        """A Service's port by number or name. alias: follow an ExternalName to another Service. Raises Unusable."""
        service = self.get(SERVICES, key)
        if service is None:
            raise Unusable('BackendNotFound', f'Service {key} does not exist')
        if (key, protocol) not in self._ports:
            ports = [p for p in spec_of(service).get('ports') or () if p.get('protocol', 'TCP') == protocol]
            self._ports[key, protocol] = {p['port']: p for p in ports} | {p['name']: p for p in ports if 'name' in p}
        found = self._ports[key, protocol].get(port, {})
        wire = WIRES.get(found.get('appProtocol', '').lower(), BackendProtocol())
        number = found.get('port', port)
        if spec_of(service).get('type') == 'ExternalName' and isinstance(number, int):
            name = service['spec']['externalName']
            self.check_external(namespace_of(service), f'Service {key} has the type ExternalName')
            if alias and service_key(name, self.domain):
                return self.backend(service_key(name, self.domain), number, alias=False)
            return Backend(key, found.get('name', ''), external=(name, number), wire=wire)
        if not found:
            has = ', '.join(str(p) for p in islice(self._ports[key, protocol], 20) if isinstance(p, int)) or 'none'
            raise Unusable('BackendNotFound', f'Service {key} has no {protocol} port {port} (it has {has})')
        return Backend(key, found.get('name', ''), wire=wire)

    def allows_external(self, namespace: str) -> bool:
        """Whether a namespace may send requests to any address, which could bypass the Ingress rules of a pod."""
        return annotations_of(self.get(NAMESPACES, namespace) or {}).get(EXTERNAL_NAMES_ANNOTATION) == 'true'

    def check_external(self, namespace: str, cause: str) -> None:
        """Raise Unusable unless `allows_external`."""
        if not self.allows_external(namespace):
            command = f'kubectl annotate namespace {namespace} {EXTERNAL_NAMES_ANNOTATION}=true'
            raise Unusable('RefNotPermitted', f'{cause}; an administrator allows that with `{command}`')

    def config(self, key: str, *, whole: bool = True) -> dict[str, str]:
        """The data of a ConfigMap. Raises ValueError."""
        found = self.get(CONFIGMAPS, key)
        if found is None:
            raise ValueError(f'ConfigMap {key} does not exist')
        if whole and found.get('isPartial'):
            raise ValueError(f'ConfigMap {key} exceeds the limit of {CONFIG_BYTES_MAX} bytes')
        return found.get('data') or {}

    def authorities(self, kind: str, key: str) -> bytes:
        """The certificates under `ca.crt` in a Secret or ConfigMap, as PEM. Raises ValueError."""
        if kind == 'Secret':
            bundle = self.secret(key, 'ca.crt')
        else:
            bundle = self.config(key, whole=False).get('ca.crt', '').encode()
        try:
            return certificates.authorities(bundle)
        except ValueError:
            raise ValueError(f'{kind} {key} has no certificate in PEM format under the key ca.crt') from None

    def secret(self, key: str, name: str) -> bytes:
        """One entry of a Secret. Raises ValueError."""
        secret = self.get(SECRETS, key)
        if secret is None:
            raise ValueError(f'Secret {key} does not exist')
        if not secret.get('data', {}).get(name):
            raise ValueError(f'Secret {key} has no key {name}')
        return base64.b64decode(secret['data'][name])

    def certificate(self, key: str, *, http: bool = True) -> certificates.ServerContext:
        """The TLS context for the certificate in a Secret. Raises ValueError."""
        pair = self.secret(key, 'tls.crt'), self.secret(key, 'tls.key')
        try:
            return certificates.load(pair, http=http)
        except ValueError as e:
            raise ValueError(f'Secret {key} has no usable certificate and key: {e}') from None

    def referenced(self, source: Obj, ref: Obj, kind: str) -> str:
        """The key of a core object that a Gateway or route refers to. Raises Unusable without a ReferenceGrant."""
        own = namespace_of(source)
        namespace = ref.get('namespace') or own
        name = ref['name']
        if namespace != own and self._granted(namespace, source['kind'], own).isdisjoint({(kind, name), (kind, None)}):
            text = f'no ReferenceGrant in namespace {namespace} lets {source["kind"]}s of {own} use {kind} {name}'
            raise Unusable('RefNotPermitted', text)
        return f'{namespace}/{name}'

    def _granted(self, namespace: str, kind: str, own: str) -> set[tuple[str, str | None]]:
        """Kind and name of the core objects of a namespace that objects of this kind in `own` may use."""
        key = (namespace, kind, own)
        if key not in self._grants:
            asking = {'group': GROUP, 'kind': kind, 'namespace': own}
            grants = map(spec_of, self.stores[REFERENCEGRANTS].by_index(NAMESPACE_INDEX, namespace))
            targets = (to for grant in grants if asking in grant['from'] for to in grant['to'])
            self._grants[key] = {(to['kind'], to.get('name')) for to in targets if not to['group']}
        return self._grants[key]
