"""Makes the objects of a saved cluster those of a new one: with its addresses, nodes, volume store and authority."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import orjson

from kapi.storage.compression import JSON_BYTES_MAX, PLAIN_BYTES_MAX, compressed
from kcore.contracts.localvolumes import LOCALVOLUMES, SIMULATED_STORE, STORE_KEY, store_of, store_of_node
from kcore.contracts.simulation import is_simulated, node_number
from kcore.env import Env
from kcore.ip import IPRange, family_of, ip_address, join_ranges, within
from kcore.meta.addresses import cluster_ips, pod_cidrs
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    is_pod_finished,
    is_pod_ready,
    key_of,
    name_of,
    spec_of,
    status_of,
)
from kcore.meta.times import format_time
from kubeling.cluster.archives.backup.relocation import Relocation
from kubeling.cluster.archives.saved import consent, objects
from kubeling.cluster.archives.saved.credentials import Earlier
from kubeling.cluster.archives.saved.file import SavedFile, refusing
from kubeling.cluster.archives.saved.index import AddressRanges
from kubeling.cluster.archives.saved.parts import Damaged
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.holdings import Holdings
from kubeling.cluster.pki.certificates import Authority

RESERVED = 10
"""How many addresses at the start of the Service range are never chosen for a Service that has to move.

They include those of the API and of the name servers.
"""
_VOLUMES = f'{LOCALVOLUMES.group}/{LOCALVOLUMES.plural}'
_KEPT_STATUS = ('qosClass', 'resourceClaimStatuses', 'extendedResourceClaimStatus')
_MALFORMED = (ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError)
"""The exceptions that a malformed object can cause in code that expects valid ones."""


@dataclass(frozen=True, slots=True)
class TargetCluster:
    """The addresses, nodes, volume store and certificate authority of the new cluster."""

    ranges: AddressRanges
    nodes: list[str]
    simulated_nodes: int
    store: str
    """The id of its volume store."""
    volumes: Path
    """The directory of that store."""
    authority: Authority


class AdaptedObjects:
    """The objects of a file, as the new cluster stores them. Raises ClusterError, OSError."""

    def __init__(self, file: SavedFile, place: TargetCluster, inspector: consent.Inspector | None, env: Env) -> None:
        """Read and adapt the file's objects. `inspector` is None if the user trusts the file."""
        self._file = file
        self._place = place
        self._env = env
        self.values: dict[str, bytes] = {}
        self.ready: set[str] = set()
        """The keys of the pods that were Ready, and start again."""
        self._keys: dict[str, list[str]] = {}
        self._gone: set[str] = set()
        self._uid = env.new_uid()
        """The new uid of kube-system, by which tools tell clusters apart."""
        self._earlier = Earlier(file.index.authority)
        self._addresses = _Addresses(file.index.ranges, place.ranges)
        if file.index.objects.room > objects.ROOM_MAX:
            raise ClusterError(
                f'the objects of {file.path} take more than the {objects.ROOM_MAX >> 30} GiB of a store.'
            )
        with refusing(file.path):
            consent.require(file, [*self._read(inspector)])
            with _checking('an object'):
                self._follow_nodes()
                self._follow_services()

    def _read(self, inspector: consent.Inspector | None) -> Iterator[str]:
        """Read and adapt all objects, and yield the reasons why the file needs the user's consent."""
        part = self._file.index.objects
        with self._file.reading(part) as source:
            for key, obj in objects.read(source, part.room):
                with _checking(key):
                    if objects.scrub(key, obj):
                        plural = objects.plural_of(key)
                        self._adapt(plural, obj)
                        self._keys.setdefault(plural, []).append(key)
                        self._put(key, obj)
                        yield from inspector.reasons(plural, obj) if inspector else ()
        if inspector and inspector.has_processes and self._file.index.roots:
            yield 'it has files for the root directories of the nodes'

    def _put(self, key: str, obj: Obj | None) -> None:
        if obj is None:
            self.values.pop(key, None)
            return
        value = objects.encode(obj)
        if len(value) > JSON_BYTES_MAX or len(compressed(value)) > PLAIN_BYTES_MAX:
            raise Damaged(f'{key} is larger than the store allows')
        self.values[key] = value

    def _listed(self, plural: str) -> Iterator[tuple[bytes, Obj]]:
        keys = dict.fromkeys(self._keys.get(plural, ()))
        return ((key.encode(), orjson.loads(self.values[key])) for key in keys if key in self.values)

    def _adapt(self, plural: str, obj: Obj) -> None:
        self._earlier.renew(plural, obj, self._place.authority)
        for owner in obj['metadata'].get('ownerReferences') or ():
            if (owner['apiVersion'], owner['kind'], owner['name']) == ('v1', 'Namespace', 'kube-system'):
                owner['uid'] = self._uid
        if plural == 'pods':
            spec_of(obj).pop('ephemeralContainers', None)
        elif plural == 'nodes':
            self._node(obj)
        elif plural == 'namespaces' and name_of(obj) == 'kube-system':
            obj['metadata']['uid'] = self._uid
        elif plural in {'services', 'networking.k8s.io/ingresses'}:
            obj['status'] = {'loadBalancer': {}}
        elif plural == 'gateway.networking.k8s.io/gateways':
            status_of(obj).pop('addresses', None)
        elif plural == 'persistentvolumes' and store_of(obj) and 'local' in obj['spec']:
            obj['spec']['local']['path'] = str(self._place.volumes / name_of(obj) / 'data')
        elif plural == 'persistentvolumeclaims' and store_of(obj) == self._file.index.store != '':
            annotations_of(obj)[STORE_KEY] = self._place.store

    def _node(self, node: Obj) -> None:
        """Adapt a Node to the new cluster, or note that it is gone.

        An agent's Node keeps what users have added. The new agent reports the rest.
        """
        spec = node.setdefault('spec', {})
        metadata = node['metadata']
        name = name_of(node)
        if is_simulated(node):
            self._gone |= {name} if node_number(name) > self._place.simulated_nodes else set()
            return
        if spec.get('podCIDR'):
            spec['podCIDRs'] = [*map(self._addresses.pod_range, pod_cidrs(node))]
            spec['podCIDR'] = spec['podCIDRs'][0]
            if not all(spec['podCIDRs']):
                del spec['podCIDR'], spec['podCIDRs']
        if name not in self._place.nodes:
            self._gone |= {name} if store_of_node(node) not in {'', SIMULATED_STORE} else set()
            return
        metadata['creationTimestamp'] = format_time(self._env.clock.wall())
        metadata['annotations'] = {k: v for k, v in annotations_of(node).items() if 'kubeling.dev/' not in k}
        taints = [t for t in spec.pop('taints', None) or () if not _is_of_condition(t)]
        spec |= {'taints': taints} if taints else {}
        extended = {k: v for k, v in (status_of(node).get('capacity') or {}).items() if '/' in k}
        node['status'] = {'capacity': extended, 'allocatable': extended} if extended else {}

    def _follow_nodes(self) -> None:
        """Start the pods anew, and move pods and volumes from nodes that the new cluster lacks."""
        place = self._place
        store = self._file.index.store
        for key, pod in self._listed('pods'):
            node = spec_of(pod).get('nodeName')
            if node in place.nodes or node in self._gone:
                if is_pod_ready(pod) and not deleting(pod) and place.nodes:
                    self.ready.add(key_of(pod))
                pod['status'] = _status_at_start(pod)
                self._put(key.decode(), pod)
        volumes = {name_of(one) for _, one in self._listed('persistentvolumes') if store and store_of(one) == store}
        volumes |= {name_of(one) for _, one in self._listed(_VOLUMES) if one['spec']['store'] == store}
        index = self._file.index
        held = Holdings(place.store, store, settings=[index.settings], has_looked=lambda *_: index.roots is not None)
        relocation = Relocation(volumes, place.store, place.nodes or ['node-1'], self._gone, holdings=held)
        for key, changed in [*relocation.changes(self._listed)]:
            self._put(key.decode(), changed)

    def _follow_services(self) -> None:
        """Give Services their new addresses, and rename the claims on these."""
        services = [*self._listed('services')]
        moved = self._addresses.of_services([ip for _, service in services for ip in cluster_ips(service)])
        for key, service in services:
            spec = spec_of(service)
            if not moved.keys().isdisjoint(cluster_ips(service)):
                spec['clusterIPs'] = [moved.get(ip, ip) for ip in cluster_ips(service)]
                spec['clusterIP'] = spec['clusterIPs'][0]
            if spec.get('loadBalancerIP'):
                spec['loadBalancerIP'] = self._addresses.moved(spec['loadBalancerIP'])
            if spec.get('externalIPs'):
                spec['externalIPs'] = [*map(self._addresses.moved, spec['externalIPs'])]
            self._put(key.decode(), service)
        claims = [*self._listed('ranges'), *self._listed('networking.k8s.io/ipaddresses')]
        claims = [(key, claim) for key, claim in claims if name_of(claim) in moved]
        for key, _ in claims:
            self._put(key.decode(), None)
        for key, claim in claims:
            claim['metadata']['name'] = moved[name_of(claim)]
            self._put(f'{key.decode().rpartition("/")[0]}/{name_of(claim)}', claim)


class _Addresses:
    """Maps the addresses of one cluster to those of another. Each keeps its place in its range, if it fits."""

    def __init__(self, old: AddressRanges, new: AddressRanges) -> None:
        """Raises ClusterError."""
        for before, after in ((old.pods, new.pods), (old.services, new.services)):
            if [*map(family_of, before)] != [*map(family_of, after)]:
                raise ClusterError(
                    'a copy needs the IP families of the saved cluster, in their order. '
                    f'That has {join_ranges(before)}, and this one {join_ranges(after)}.'
                )
        self._old = old
        self._new = new

    def moved(self, address: str) -> str:
        """The new address of a node or load balancer. Any other address stays."""
        for old, new in ((self._old.nodes, self._new.nodes), (self._old.balancers, self._new.balancers)):
            offset = _offset(address, old)
            if offset is not None and offset < new.num_addresses:
                return str(new[offset])
        return address

    def pod_range(self, cidr: str) -> str:
        """A node's new podCIDR; empty if a controller has to choose one."""
        first, _, prefix = cidr.partition('/')
        for old, new in zip(self._old.pods, self._new.pods, strict=True):
            offset = _offset(first, old)
            if offset is not None:
                return f'{new[offset]}/{prefix}' if offset < new.num_addresses and int(prefix) >= new.prefixlen else ''
        return cidr

    def of_services(self, addresses: list[str]) -> dict[str, str]:
        """Map each Service address in an old range to one in the new range of its family. Raises ClusterError."""
        moved: dict[str, str] = {}
        for old, new in zip(self._old.services, self._new.services, strict=True):
            moved |= _moved_services(addresses, old, new)
        return moved


def _moved_services(addresses: list[str], old: IPRange, new: IPRange) -> dict[str, str]:
    last = new.num_addresses - 1
    offsets = {a: offset for a in addresses if (offset := _offset(a, old)) is not None}
    taken = set(offsets.values())
    free = (offset for offset in range(RESERVED + 1, last) if offset not in taken)
    offsets = {address: offset if offset < last else next(free, last) for address, offset in offsets.items()}
    if last in offsets.values():
        raise ClusterError(f'{new} is too small for the {len(offsets)} Services of the saved cluster.')
    return {address: str(new[offset]) for address, offset in offsets.items()}


def _offset(address: str, network: IPRange) -> int | None:
    return int(ip_address(address)) - int(network[0]) if within(address, (network,)) else None


def _is_of_condition(taint: Obj) -> bool:
    return str(taint['key']).startswith('node.kubernetes.io/') and taint['key'] != 'node.kubernetes.io/unschedulable'


def _status_at_start(pod: Obj) -> Obj:
    """The status of a pod that no node has started yet. A finished pod only loses its addresses."""
    status = status_of(pod)
    if is_pod_finished(pod):
        return {key: value for key, value in status.items() if key not in {'podIP', 'podIPs', 'hostIP', 'hostIPs'}}
    conditions = [c for c in status.get('conditions') or () if c['type'] == 'PodScheduled' or '/' in c['type']]
    kept = {key: status[key] for key in _KEPT_STATUS if key in status}
    return {'phase': 'Pending', **({'conditions': conditions} if conditions else {}), **kept}


@contextlib.contextmanager
def _checking(what: str) -> Iterator[None]:
    try:
        yield
    except _MALFORMED as e:
        raise Damaged(f'{what} is malformed ({type(e).__name__}: {e})') from e
