"""Names of the cluster → records, as a pure function of Services, EndpointSlices and Namespaces.

Source: the specification "Kubernetes DNS-Based Service Discovery" 1.1.0, and CoreDNS plugin/kubernetes (parse.go,
kubernetes.go, reverse.go) with `pods insecure`. Names are compared without regard to case.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

from kcore.ip import IPV4, IPV6, IPAddress, IPRange, canonical_address, family_of, parse_ip, within
from kcore.meta.addresses import cluster_ips
from kcore.meta.objects import Obj, key_of, labels_of, name_of, namespace_of

VERSION = '1.1.0'
TTL_S = 5
ALIASES_MAX = 8
"""Most CNAME records in one answer."""
ADDRESSES_MAX = {'A': 4_000, 'AAAA': 2_000}
"""The most address records in one answer. More would not fit into a message."""
TARGETS_MAX = 1_000
"""The most SRV records in one answer."""
ANSWERS_KEPT = 1_024
"""The most answers that a zone keeps until its sources change."""
WEIGHT = 100
REVERSE = ('.in-addr.arpa', '.ip6.arpa')
ADDRESS_TYPES = {IPV4: 'A', IPV6: 'AAAA'}
ALIASED_TYPES = ('A', 'AAAA', 'CNAME')
"""The query types that an ExternalName answers. CoreDNS follows it for no other, not even for SRV."""
_RECORD_OF_SLICE = {family.name: kind for family, kind in ADDRESS_TYPES.items()}
SERVICE_LABEL = 'kubernetes.io/service-name'

Code = str
"""A response code, such as NXDOMAIN."""


class Record(NamedTuple):
    name: str
    """The record's name, without the trailing dot."""
    type: str
    data: str
    """The record's data, written as in a zone file."""


class Answer(NamedTuple):
    code: Code = 'NOERROR'
    records: tuple[Record, ...] = ()
    extra: tuple[Record, ...] = ()
    """Addresses of the targets of SRV records."""
    alias: str = ''
    """A name outside the cluster that the last record leads to: its addresses belong to the answer."""
    is_truncated: bool = False
    """Whether the server outside the cluster has left records out."""


UNKNOWN = Answer('NXDOMAIN')
NO_DATA = Answer()


@dataclass(frozen=True, slots=True)
class ZoneSources:
    """The lookups from which the zone builds its answers."""

    service: Callable[[str], Obj | None]
    """Finds a Service by its key."""
    service_at: Callable[[str], Iterable[Obj]]
    """Finds Services by ClusterIP."""
    slices: Callable[[str], Iterable[Obj]]
    """Finds EndpointSlices by the key of their Service."""
    slices_at: Callable[[str], Iterable[Obj]]
    """Finds EndpointSlices by the address of an endpoint with a hostname."""
    namespace: Callable[[str], bool]
    ranges: tuple[IPRange, ...] = ()
    """The cluster's addresses besides loopback ones. Their reverse names are not forwarded."""
    revision: Callable[[], object] = object
    """Returns an equal value for as long as no lookup changes. By default no answer is used twice."""


class NamedEndpoint(NamedTuple):
    ip: str
    hostname: str
    """The endpoint's DNS label below the name of its Service."""


def address_record(name: str, ip: str) -> Record:
    return Record(name, ADDRESS_TYPES[family_of(ip)], ip)


def named_addresses(piece: Obj) -> Iterable[str]:
    """Index function of EndpointSlices: addresses that have a name of their own."""
    return [
        canonical_address(a)
        for e in piece.get('endpoints') or ()
        if e.get('hostname')
        for a in e.get('addresses') or ()
    ]


def ready_backends(sources: ZoneSources, ip: str, port: int, protocol: str) -> Iterator[tuple[str, int]]:
    """The ready endpoints behind a port of a ClusterIP; none for any other address."""
    for service in sources.service_at(ip):
        keys = {_port_key(p) for p in service['spec'].get('ports') or () if p['port'] == port}
        for piece in sources.slices(key_of(service)):
            for one in piece.get('ports') or ():
                if _port_key(one) in keys and _port_key(one)[1] == protocol and one.get('port'):
                    yield from ((endpoint.ip, one['port']) for endpoint in _ready(piece))


class Zone:
    """Answers the queries for the names of a cluster's Services and pods."""

    version = VERSION

    def __init__(self, sources: ZoneSources, domain: str, server: str, other: Zone | None = None) -> None:
        """server: the name server's address, as the zone publishes it. other: a second zone of that server."""
        self._of = sources
        self.domain = domain
        self._server = server
        self._other = other
        self._revision: object = None
        self._kept = lru_cache(ANSWERS_KEPT)(self._look_up)

    def zone_for(self, name: str) -> Zone:
        return self._other if self._other is not None and self._other.owns(name) else self

    def owns(self, name: str) -> bool:
        """Whether this zone is authoritative for the name."""
        return name == self.domain or name.endswith(f'.{self.domain}')

    def answer(self, name: str, kind: str) -> Answer | None:
        """Answer a query for a name in lower case without the trailing dot; None if the query is to be forwarded."""
        revision = self._of.revision()
        if revision != self._revision:
            self._revision = revision
            self._kept.cache_clear()
        return self._kept(name, kind)

    def _look_up(self, name: str, kind: str) -> Answer | None:
        if self.owns(name):
            labels = name[: -len(self.domain)].rstrip('.').split('.') if name != self.domain else []
            return self._answer(name, labels, kind)
        if name.endswith(REVERSE):
            return self._reverse(name, kind)
        return None

    def authority(self) -> Record:
        """The zone's SOA record, which tells clients how long they may cache a negative answer."""
        start = f'ns.dns.{self.domain}. hostmaster.{self.domain}. 1 7200 1800 86400 {TTL_S}'
        return Record(self.domain, 'SOA', start)

    def _answer(self, name: str, labels: list[str], kind: str) -> Answer:
        match labels:
            case []:
                apex = {'SOA': self.authority(), 'NS': Record(name, 'NS', f'ns.dns.{self.domain}.')}
                return Answer(records=(apex[kind],)) if kind in apex else NO_DATA
            case ['dns-version']:
                return Answer(records=(Record(name, 'TXT', f'"{self.version}"'),)) if kind == 'TXT' else NO_DATA
            case ['ns', 'dns']:
                return self._addresses(name, kind, [self._server])
            case ['svc'] | ['pod'] | ['dns']:
                return NO_DATA
            case [namespace, 'svc' | 'pod']:
                return NO_DATA if self._of.namespace(namespace) else UNKNOWN
            case [pod, namespace, 'pod']:
                return self._pod(name, kind, pod, namespace)
            case [*before, service, namespace, 'svc']:
                return self._service(name, kind, before, f'{namespace}/{service}')
        return UNKNOWN

    def _pod(self, name: str, kind: str, pod: str, namespace: str) -> Answer:
        """Answer for `1-2-3-4.namespace.pod`. The address comes from the name, whether such a pod exists or not."""
        ip = pod.replace('-', '.' if pod.count('-') == 3 and '--' not in pod else ':')
        if '-' not in pod or not parse_ip(ip) or not self._of.namespace(namespace):
            return UNKNOWN
        return self._addresses(name, kind, [ip])

    def _service(self, name: str, kind: str, before: list[str], key: str) -> Answer:
        service = self._of.service(key)
        if service is None:
            return UNKNOWN
        spec = service['spec']
        if spec.get('type') == 'ExternalName':
            if before:
                return UNKNOWN
            return self._external(name, kind, spec['externalName']) if kind in ALIASED_TYPES else NO_DATA
        match before:
            case []:
                port = None
            case [hostname]:
                return self._endpoint(name, kind, service, hostname)
            case [port_name, protocol] if port_name.startswith('_') and protocol.startswith('_'):
                port = port_name[1:], protocol[1:].upper()
            case _:
                return UNKNOWN
        if spec.get('clusterIP') == 'None':
            return self._headless(name, kind, service, port)
        ports = [p for p in spec.get('ports') or () if port in (None, _port_key(p))]
        if not ports:
            return UNKNOWN
        if kind == 'SRV':
            target = self._name(service)
            share = max(1, WEIGHT // len(ports))
            records = tuple(Record(name, 'SRV', f'0 {share} {p["port"]} {target}.') for p in ports[:TARGETS_MAX])
            return Answer(records=records, extra=tuple(address_record(target, ip) for ip in cluster_ips(service)))
        return self._addresses(name, kind, cluster_ips(service))

    def _external(self, name: str, kind: str, target: str) -> Answer:
        """Follow ExternalNames while they point into the cluster, up to a loop or ALIASES_MAX."""
        aliases: dict[str, Record] = {}
        while name not in aliases and len(aliases) < ALIASES_MAX:
            if IPV4.is_address(target):  # CoreDNS takes only a name
                return Answer(records=(*aliases.values(),)) if aliases else UNKNOWN
            target = target.rstrip('.').lower()
            aliases[name] = Record(name, 'CNAME', f'{target}.')
            if kind == 'CNAME':
                break
            zone = self.zone_for(target)
            if zone is not self:
                return Answer(records=(*aliases.values(), *(zone.answer(target, kind) or NO_DATA).records))
            if not self.owns(target):
                return Answer(records=(*aliases.values(),), alias=target)
            labels = target[: -len(self.domain)].rstrip('.').split('.')
            service = self._of.service(f'{labels[1]}/{labels[0]}') if labels[2:] == ['svc'] else None
            if service is None or service['spec'].get('type') != 'ExternalName':
                return Answer(records=(*aliases.values(), *self._answer(target, labels, kind).records))
            name = target
            target = service['spec']['externalName']
        return Answer(records=(*aliases.values(),))

    def _endpoint(self, name: str, kind: str, service: Obj, hostname: str) -> Answer:
        ready = {e.ip: None for e in self._endpoints(service) if e.hostname == hostname}
        if not ready:
            return UNKNOWN
        if kind == 'SRV':
            return self._targets(name, islice(_ports(self._pieces(service), None, hostname), TARGETS_MAX), service)
        return self._addresses(name, kind, ready)

    def _headless(self, name: str, kind: str, service: Obj, port: tuple[str, str] | None) -> Answer:
        if not any(_ports(self._pieces(service), port, None, each_max=1)):
            return UNKNOWN
        if kind == 'SRV':
            return self._targets(name, islice(_ports(self._pieces(service), port, None), TARGETS_MAX), service)
        pieces = [piece for piece in self._pieces(service) if _RECORD_OF_SLICE[piece['addressType']] == kind]
        found = islice(_ports(pieces, port, None, each_max=1), ADDRESSES_MAX.get(kind))
        return self._addresses(name, kind, dict.fromkeys(e.ip for _, e in found))

    def _targets(self, name: str, found: Iterable[tuple[int, NamedEndpoint]], service: Obj) -> Answer:
        found = [(number, e) for number, e in found if number]
        if not found:
            return NO_DATA
        base = self._name(service)
        share = max(1, WEIGHT // len(found))
        records = [Record(name, 'SRV', f'0 {share} {n} {e.hostname}.{base}.') for n, e in found]
        extra = [address_record(f'{e.hostname}.{base}', e.ip) for _, e in found]
        return Answer(records=tuple(dict.fromkeys(records)), extra=tuple(dict.fromkeys(extra)))

    def _endpoints(self, service: Obj) -> Iterator[NamedEndpoint]:
        for piece in self._pieces(service):
            yield from _ready(piece)

    def _pieces(self, service: Obj) -> Iterable[Obj]:
        of_addresses = (s for s in self._of.slices(key_of(service)) if s.get('addressType') in _RECORD_OF_SLICE)
        return sorted(of_addresses, key=name_of)

    def _name(self, service: Obj) -> str:
        return f'{name_of(service)}.{namespace_of(service)}.svc.{self.domain}'

    def _reverse(self, name: str, kind: str) -> Answer | None:
        address = _pointed_at(name)
        if address is None:
            return None
        ip = str(address)
        targets = [self._name(s) for s in self._of.service_at(ip)]
        if not targets:
            for piece in self._of.slices_at(ip):
                base = f'{labels_of(piece).get(SERVICE_LABEL, "")}.{namespace_of(piece)}.svc.{self.domain}'
                named = (
                    e
                    for e in piece.get('endpoints') or ()
                    if e.get('hostname') and ip in map(canonical_address, e['addresses']) and _is_ready(e)
                )
                targets += [f'{e["hostname"]}.{base}' for e in named]
        if not targets:
            of_loopback_cluster = address.is_loopback and ip not in {'127.0.0.1', '::1'}
            return UNKNOWN if of_loopback_cluster or within(ip, self._of.ranges) else None
        records = tuple(Record(name, 'PTR', f'{t}.') for t in dict.fromkeys(targets))
        return Answer(records=records) if kind == 'PTR' else NO_DATA

    def _addresses(self, name: str, kind: str, ips: Iterable[str]) -> Answer:
        return Answer(records=tuple(Record(name, kind, ip) for ip in ips if ADDRESS_TYPES[family_of(ip)] == kind))


def _ports(
    pieces: Iterable[Obj], port: tuple[str, str] | None, hostname: str | None, each_max: int = TARGETS_MAX
) -> Iterator[tuple[int, NamedEndpoint]]:
    """Each port of each ready endpoint. The port is 0 if a slice has none, as for a Service without ports."""
    for piece in pieces:
        numbers = [p.get('port') or 0 for p in piece.get('ports') or () if port in (None, _port_key(p))]
        if not piece.get('ports') and port is None:
            numbers = [0]
        for endpoint in _ready(piece):
            if hostname in (None, endpoint.hostname):
                for number in numbers[:each_max]:
                    yield number, endpoint


def _pointed_at(name: str) -> IPAddress | None:
    """The address that a reverse name stands for; None if it is not that of a whole address."""
    labels = name.split('.')[-3::-1]
    groups = (''.join(labels[at : at + 4]) for at in range(0, len(labels), 4))
    address = parse_ip('.'.join(labels) if len(labels) == IPV4.size else ':'.join(groups))
    return address if address and address.reverse_pointer == name else None


def _port_key(port: Obj) -> tuple[str, str]:
    return port.get('name') or '', port.get('protocol') or 'TCP'


def _is_ready(endpoint: Obj) -> bool:
    return (endpoint.get('conditions') or {}).get('ready') is not False


def _ready(piece: Obj) -> Iterator[NamedEndpoint]:
    for endpoint in piece.get('endpoints') or ():
        if _is_ready(endpoint):
            for ip in endpoint.get('addresses') or ():
                yield NamedEndpoint(ip, endpoint.get('hostname') or ip.replace('.', '-').replace(':', '-'))
