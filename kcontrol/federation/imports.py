"""Turns the members' ServiceExports into a ServiceImport, a derived Service and EndpointSlices in each member.

An export's `exportedLabels` and `exportedAnnotations` go to the ServiceImports.

Source: KEP-1645; kubernetes-sigs/mcs-api, pkg/apis/v1alpha1/serviceimport.go.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from kclient.queue import WorkQueue
from kcontrol.federation import routes
from kcontrol.federation.copies import IMPORT_KEY
from kcontrol.federation.hub import Hub
from kcontrol.federation.member import Member
from kcontrol.federation.model import Ref, Verdict, conditions, digest
from kcontrol.federation.routes import Source
from kcontrol.federation.workers import RETRY_CAP_S, Pending, filled
from kcore.contracts import revocation
from kcore.contracts.clusterset import (
    EXPORTED_ANNOTATION,
    ROSTER_ANNOTATION,
    SERVICE_LABEL,
    SOURCE_LABEL,
    AgentRoster,
    prefix_of,
)
from kcore.contracts.federation import EXPORTS, GROUP, IMPORTS
from kcore.meta.gvk import CONFIGMAPS, ENDPOINTSLICES, NAMESPACES, NODES, SERVICES, Resource
from kcore.meta.objects import (
    Obj,
    annotations_of,
    condition_is,
    deleting,
    key_of,
    labels_of,
    name_of,
    namespace_of,
    spec_of,
    split_key,
    status_of,
)

KINDS = (IMPORTS, SERVICES, ENDPOINTSLICES)
ROSTERS = 'rosters'
"""The queue's key for updating the lists of node agents in all members. The other keys are those of Services."""
OWNER_LABEL = 'kubernetes.io/service-name'
MANAGED = {'endpointslice.kubernetes.io/managed-by': GROUP}
STATUS_S = 5.0

Wanted = dict[Ref, Obj]


def key_for(copy: Obj) -> tuple[str, ...]:
    """Index function: the queue's key for an object that this module has made."""
    key = annotations_of(copy).get(IMPORT_KEY)
    return (key,) if key else ()


def _service_of(piece: Obj) -> tuple[str]:
    return (f'{namespace_of(piece)}/{labels_of(piece).get(OWNER_LABEL)}',)


class Imports:
    def __init__(self, hub: Hub) -> None:
        self._hub = hub
        self.queue: WorkQueue[str] = WorkQueue(hub.c.env, base_s=0.05, cap_s=RETRY_CAP_S)
        self._wanted: dict[tuple[str, str], set[Ref]] = {}

    def review(self) -> None:
        """Queue all keys of this controller for another reconcile."""
        self.queue.add(ROSTERS)
        for member in self._hub.members.values():
            made = (key for kind in KINDS for obj in member.labelled(kind).store.list() for key in key_for(obj))
            for key in (*member.watch(EXPORTS).store, *made):
                self.queue.add(key)

    def on_object(self, member: Member, resource: Resource, old: Obj | None, new: Obj | None) -> None:
        obj = new or old or {}
        key = _service_of(obj)[0] if resource == ENDPOINTSLICES else key_of(obj)
        if resource == EXPORTS or (resource in KINDS and member.watch(EXPORTS).store.get(key)):
            self.queue.add(key)
        elif resource in {NAMESPACES, CONFIGMAPS} or (resource == NODES and _route(old) != _route(new)):
            for exporter in self._hub.members.values():
                for exported in exporter.watch(EXPORTS).store:
                    if resource != NAMESPACES or split_key(exported)[0] == key:
                        self.queue.add(exported)

    async def reconcile(self, key: str) -> None:
        records = self._hub.records()
        members = self._hub.members
        joined = [name for name, record in records.items() if not deleting(record)]
        lost = {name for name in joined if not condition_is(records[name], 'Ready')}
        self._hub.check_connected()
        live = [members[name] for name in joined if name not in lost]
        for name in sorted(members.keys() & records.keys() - {*joined}):
            self._converge(members[name], key, {})
        rosters = {m.name: roster for m in live if (roster := _roster(m, records[m.name]))}
        if key == ROSTERS:
            for member in live:
                used = member.name in rosters and len(filled(member.labelled(IMPORTS)))
                wanted = dict(_roster_slice(roster, member.name) for roster in rosters.values()) if used else {}
                self._converge(member, key, wanted, keep=_from(_present(member, key), lost) if used else ())
        else:
            self.queue.add(ROSTERS)
            await self._import(key, live, lost, rosters)

    async def _import(self, key: str, live: Sequence[Member], lost: set[str], rosters: dict[str, AgentRoster]) -> None:
        exports = {member: export for member in live if (export := filled(member.watch(EXPORTS)).get(key))}
        valid = {member: _validity(filled(member.watch(SERVICES)).get(key)) for member in exports}
        sources = [_source(m, export, rosters.get(m.name)) for m, export in exports.items() if valid[m][0]]
        sources.sort(key=lambda source: (source.export['metadata']['creationTimestamp'], source.member))
        troubles: dict[str, list[str]] = {member.name: [] for member in exports}
        for member in live:
            namespace = filled(member.watch(NAMESPACES)).get(split_key(key)[0])
            if not sources or namespace is None or deleting(namespace):
                # The pods of a member without API server may still answer, and no others would.
                present = _present(member, key)
                stale = _from(present, lost)
                self._converge(
                    member, key, {}, keep=stale and [*stale, *(r for r in present if r.resource != ENDPOINTSLICES)]
                )
                continue
            derived, wanted = _service(member, key, sources)
            for source in sources:
                pieces = routes.pieces(source, member.name, has_agents=member.name in rosters)
                wanted |= _slices(derived, source, pieces or {}, own=source.member == member.name)
                if pieces is None:
                    troubles[source.member].append(
                        f'{member.name} needs a load balancer or node ports outside 127.0.0.0/8 to reach it'
                    )
                troubles[source.member] += [
                    f'{member.name}: {r}: {member.errors[r]}' for r in wanted if r in member.errors
                ]
            self._converge(member, key, wanted)
        for member, export in exports.items():
            trouble = '; '.join(troubles[member.name]) if valid[member][0] else valid[member][2]
            ready = (False, 'Failed', trouble) if trouble else (True, 'Exported', 'the Service is exported')
            found = conditions(export, self._hub.c.now(), Valid=valid[member], Ready=ready, Conflict=_conflict(sources))
            if found != status_of(export).get('conditions'):
                if not member.answers.is_set():
                    raise Pending(member.name)
                await member.client.within(STATUS_S).update(
                    EXPORTS, export | {'status': {'conditions': found}}, subresource='status'
                )

    def _converge(self, member: Member, key: str, wanted: Wanted, keep: Iterable[Ref] = ()) -> None:
        earlier = _present(member, key).keys() | self._wanted.pop((member.name, key), set())
        for ref in sorted(earlier - {*wanted, *keep}, key=str):
            member.want(ref, None)
        for ref, obj in wanted.items():
            obj['metadata'].setdefault('annotations', {})[IMPORT_KEY] = key
            member.want(ref, obj)
        if wanted:
            self._wanted[member.name, key] = {*wanted}


def _route(node: Obj | None) -> object:
    return node and (routes.agents_of([node]), status_of(node).get('addresses'), condition_is(node, 'Ready'))


def _present(member: Member, key: str) -> Wanted:
    found: Wanted = {}
    for kind in KINDS:
        store = filled(member.labelled(kind))
        store.add_indexer(IMPORT_KEY, key_for)
        found |= {Ref.of(kind, obj): obj for obj in store.by_index(IMPORT_KEY, key)}
    return found


def _from(present: Wanted, members: set[str]) -> list[Ref]:
    return [ref for ref, obj in present.items() if labels_of(obj).get(SOURCE_LABEL) in members]


def _roster(member: Member, record: Obj) -> AgentRoster | None:
    mapped = status_of(record).get('mappedCIDR')
    if not mapped:
        return None
    agents = routes.agents_of(filled(member.watch(NODES)).list())
    if not agents:
        return None
    authority = _system_data(member, 'kube-root-ca.crt').get('ca.crt')
    revoked = _system_data(member, revocation.CONFIGMAP)
    return AgentRoster(member.name, prefix_of(mapped), authority, agents, revoked=revoked) if authority else None


def _system_data(member: Member, name: str) -> dict[str, str]:
    """The data of a member's ConfigMap in kube-system; empty if it has none."""
    store = filled(member.watch(CONFIGMAPS, f'metadata.namespace=kube-system,metadata.name={name}'))
    return (store.get(f'kube-system/{name}') or {}).get('data') or {}


def _roster_slice(roster: AgentRoster, reader: str) -> tuple[Ref, Obj]:
    ref = Ref(ENDPOINTSLICES, 'kube-system', f'clusterset-{roster.member}')
    notes = {ROSTER_ANNOTATION: replace(roster, own=roster.member == reader).encode()}
    metadata = {'labels': MANAGED | {SOURCE_LABEL: roster.member}, 'annotations': notes}
    return ref, ref.new(metadata, addressType='IPv4', endpoints=[])


def _validity(service: Obj | None) -> Verdict:
    if service is None:
        return False, 'NoService', 'there is no Service of this name'
    if service['spec'].get('type') == 'ExternalName':
        return False, 'InvalidServiceType', 'a Service of type ExternalName cannot be exported'
    return True, 'Valid', 'the Service exists'


def _source(member: Member, export: Obj, roster: AgentRoster | None) -> Source:
    key = key_of(export)
    store = filled(member.watch(ENDPOINTSLICES))
    store.add_indexer(OWNER_LABEL, _service_of)
    slices = [piece for piece in store.by_index(OWNER_LABEL, key) if piece['addressType'] == 'IPv4']
    service = member.watch(SERVICES).store.get(key) or {}
    return Source(member.name, export, service, slices, filled(member.watch(NODES)).list(), roster)


def _ports(source: Source) -> list[Obj]:
    fields = ('name', 'protocol', 'port', 'appProtocol')
    return [{key: port[key] for key in fields if key in port} for port in source.service['spec'].get('ports', ())]


def _traits(source: Source) -> dict[str, object]:
    spec = source.service['spec']
    ports = sorted(map(digest, _ports(source)))
    traits = {'Type': spec.get('clusterIP') == 'None', 'Port': ports, 'SessionAffinity': spec.get('sessionAffinity')}
    return traits | {field.title(): value for field, value in _exported(source).items()}


def _exported(source: Source) -> Obj:
    """The labels and annotations that a ServiceExport gives its ServiceImport.

    The derived Service gets none, since labels and annotations control a Service.
    """
    spec = spec_of(source.export)
    return {field: dict(spec.get(f'exported{field.title()}') or {}) for field in ('labels', 'annotations')}


def _conflict(sources: Sequence[Source]) -> Verdict:
    for source in sources[1:]:
        for trait, value in _traits(sources[0]).items():
            if _traits(source)[trait] != value:
                return (
                    True,
                    f'{trait}Conflict',
                    f'{source.member} differs from {sources[0].member}, whose export is the oldest and wins',
                )
    return False, 'NoConflicts', 'the exported Services agree'


def _clash(port: Obj, other: Obj) -> bool:
    """Whether two ports cannot be part of one Service."""
    names = {port.get('name', ''), other.get('name', '')}
    return len(names) == 1 or '' in names or (port['port'], port['protocol']) == (other['port'], other['protocol'])


def _service(member: Member, key: str, sources: Sequence[Source]) -> tuple[Ref, Wanted]:
    """The derived Service, which allocates the address, and the ServiceImport.

    `sources` are the exports, oldest first.
    """
    (namespace, name) = split_key(key)
    oldest = sources[0].service['spec']
    headless = oldest.get('clusterIP') == 'None'
    ports: list[Obj] = []
    for source in sources:
        ports += [port for port in _ports(source) if not any(_clash(port, other) for other in ports)]
    spec = {'ports': ports} | {k: oldest[k] for k in ('sessionAffinity', 'sessionAffinityConfig') if k in oldest}
    derived = Ref(SERVICES, namespace, f'derived-{name[:40]}-{digest([name, headless])}')
    address = spec_of(member.copy(derived) or {}).get('clusterIP')
    imported = Ref(IMPORTS, namespace, name)
    kind: Obj = {'type': 'Headless'} if headless else {'type': 'ClusterSetIP', 'ips': [address] if address else []}
    return derived, {
        derived: derived.new(
            {'labels': {SERVICE_LABEL: name}}, spec=spec | ({'clusterIP': 'None'} if headless else {})
        ),
        imported: imported.new(
            _exported(sources[0]), spec=spec | kind, status={'clusters': [{'cluster': s.member} for s in sources]}
        ),
    }


def _slices(derived: Ref, source: Source, pieces: routes.Pieces, *, own: bool) -> Wanted:
    name = name_of(source.service)
    wanted = {}
    labels = MANAGED | {OWNER_LABEL: derived.name, SERVICE_LABEL: name, SOURCE_LABEL: source.member}
    for origin, body in pieces.items():
        ref = Ref(ENDPOINTSLICES, derived.namespace, f'imported-{name}-{source.member}-{digest([name, origin])}')
        notes = {EXPORTED_ANNOTATION: 'true'} if own else {}
        wanted[ref] = ref.new({'labels': labels, 'annotations': notes}, addressType='IPv4', **body)
    return wanted
