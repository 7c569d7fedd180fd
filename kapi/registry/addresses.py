"""Service addresses: cluster IPs and node ports, one key in the store each, so that no two servers give one away twice.

A claim is a conditional create of `/registry/ranges/<range>/<address>`; the loser of a race picks another. A crash
between claim and Service, or a write with an unknown outcome, may leave an orphan. `kapi/loops/repair.py` releases it.
An IPAddress is written beside the claim of a cluster IP. No Service gets the address of an existing IPAddress.
Cluster IPs come from the server's own range, and when that is full or deleted from the other ServiceCIDRs.

Irreversible: an address is given out of ranges from a linearizable read. A claim is released after a delete or an
update has succeeded, conditional on the claim's owner.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import orjson

from kapi.errors import InternalError, InvalidObject
from kapi.registry import families
from kapi.registry.broken import invalid
from kapi.registry.catalog import key_prefix
from kapi.storage.base import KeyExists, KeyMissing, Versioned
from kapi.storage.cache import Cache
from kapi.storage.codec import encode
from kcore.contracts.serviceranges import OWN_RANGE, networks_of, why_unusable
from kcore.env import Env
from kcore.ip import Family, IPRange, family_of, ip_address, ip_ranges
from kcore.meta import names
from kcore.meta.addresses import cluster_ips, service_families
from kcore.meta.gvk import SERVICECIDRS, Resource
from kcore.meta.objects import Obj, condition_is, deleting, key_of, name_of, namespace_of, spec_of
from kcore.meta.times import format_time
from kcore.ports import is_taken

RANGES_PREFIX = '/registry/ranges/'
SERVICE_IP_PREFIX = f'{RANGES_PREFIX}serviceips/'
PORTS = f'{RANGES_PREFIX}servicenodeports/'
IP_ADDRESSES = Resource('networking.k8s.io', 'v1', 'ipaddresses', 'IPAddress', namespaced=False)
SHOWN_IPS = key_prefix(IP_ADDRESSES)
SERVICE_CIDR_PREFIX = key_prefix(SERVICECIDRS)
MANAGED_BY = 'ipaddress.kubernetes.io/managed-by'
ALLOCATOR_NAME = 'ipallocator.k8s.io'
PICKS_MAX = 64
"""How many random addresses or ports are tried before the range is searched from its start."""


class ServiceAddresses:
    """Allocates and releases the cluster IPs and node ports of Services, as hooks of the registry."""

    def __init__(self, cache: Cache, env: Env, cidr: str, ports: range, node_address: str = '') -> None:
        """node_address: where a node of this machine serves its node ports; empty if the machine has no node."""
        self._node_address = node_address
        self._cache = cache
        self._env = env
        self.networks = ip_ranges(cidr)
        """The configured range of each IP family, the primary one first."""
        self._ports = ports

    @property
    def first_ip(self) -> str:
        return str(self.networks[0][1])

    def held(self, obj: Obj) -> list[str]:
        spec = spec_of(obj)
        found = [SERVICE_IP_PREFIX + ip for ip in cluster_ips(obj) if spec.get('type') != 'ExternalName']
        numbers = {p['nodePort'] for p in spec.get('ports') or () if p.get('nodePort')}
        numbers |= {n for n in (spec.get('healthCheckNodePort'),) if n}
        return found + [f'{PORTS}{n}' for n in sorted(numbers)]

    async def claim(self, new: Obj, old: Obj | None, *, dry_run: bool) -> list[str]:
        """Reserve the addresses and ports that a Service names, and allocate the missing ones.

        Raises InvalidObject, InternalError.
        """
        spec = new.setdefault('spec', {})
        before = set(self.held(old)) if old else set()
        claimed: list[str] = []
        try:
            for key in self.held(new):
                if key not in before:
                    await self._take(key, new, claimed, dry_run=dry_run)
            kind = spec.get('type') or 'ClusterIP'
            if kind != 'ExternalName' and spec.get('clusterIP') != 'None':
                await self._cluster_ips(new, claimed, dry_run=dry_run)
            if kind in {'NodePort', 'LoadBalancer'}:
                await self._node_ports(new, claimed, dry_run=dry_run)
            local = kind == 'LoadBalancer' and spec.get('externalTrafficPolicy') == 'Local'
            if local and dry_run:
                _check_dry_health_port(new)
            if local and not spec.get('healthCheckNodePort'):
                spec['healthCheckNodePort'] = await self._some_port(new, claimed, dry_run=dry_run)
        except BaseException:
            await self.release(claimed, new)
            raise
        return claimed

    def complete(self, new: Obj, old: Obj | None) -> None:
        """Fill in the IP families of a Service. Raises InvalidObject."""
        configured = [family_of(network).name for network in self.networks]
        errors = families.complete(new.setdefault('spec', {}), spec_of(old or {}), configured)
        if errors:
            raise InvalidObject('Service', '', name_of(new), errors)

    async def _cluster_ips(self, new: Obj, claimed: list[str], *, dry_run: bool) -> None:
        """Allocate an address for each IP family of a Service that has none."""
        addresses = [*(new['spec'].get('clusterIPs') or ())]
        for family in service_families(new)[len(addresses) :]:
            if family in map(family_of, self.networks):  # a stored Service may name a family that has no range
                key = await self._pick(SERVICE_IP_PREFIX, self._some_ips(family), new, claimed, dry_run=dry_run)
                addresses.append(key.removeprefix(SERVICE_IP_PREFIX))
        new['spec'] |= {'clusterIP': addresses[0], 'clusterIPs': addresses}

    async def _node_ports(self, new: Obj, claimed: list[str], *, dry_run: bool) -> None:
        """Allocate the missing node ports of a Service.

        TCP and UDP of one port share a node port, unless another port has it for that protocol.
        """
        if new['spec'].get('type') == 'LoadBalancer' and new['spec'].get('allocateLoadBalancerNodePorts') is False:
            return
        ports = new['spec'].get('ports') or ()
        shared = {port['port']: port['nodePort'] for port in ports if port.get('nodePort')}
        used = {(port['nodePort'], port['protocol']) for port in ports if port.get('nodePort')}
        for port in ports:
            if not port.get('nodePort'):
                if port['port'] not in shared or (shared[port['port']], port['protocol']) in used:
                    shared[port['port']] = await self._some_port(new, claimed, dry_run=dry_run)
                port['nodePort'] = shared[port['port']]
                used.add((port['nodePort'], port['protocol']))

    async def _some_port(self, new: Obj, claimed: list[str], *, dry_run: bool) -> int:
        key = await self._pick(PORTS, self._some_ports(), new, claimed, dry_run=dry_run)
        return int(key.removeprefix(PORTS))

    def _some_ips(self, family: Family) -> Iterator[str]:
        for network in self._networks(family, ready=True):
            first = 2 if network is self.networks[0] else 1
            end = network.num_addresses - 1
            for _ in range(PICKS_MAX if first < end else 0):
                yield str(network[self._env.rng.randrange(first, end)])
            for i in range(first, end):
                yield str(network[i])

    def _networks(self, family: Family, *, ready: bool) -> list[IPRange]:
        """The Service ranges of an IP family, the configured one first.

        With `ready`, only those that give out addresses.
        As upstream, a range without the condition Ready counts as ready, since the controller may not be running.
        """
        stored = {name_of(entry.obj): entry.obj for entry in self._cache.resource(SERVICE_CIDR_PREFIX).entries.values()}
        closed = {name for name, one in stored.items() if ready and _is_closed(one)}
        added = (stored[name] for name in sorted(stored.keys() - closed - {OWN_RANGE}))
        others = (network for one in added if not why_unusable(one) for network in networks_of(one))
        own = () if OWN_RANGE in closed else self.networks
        return [network for network in (*own, *others) if family_of(network) is family]

    def _some_ports(self) -> Iterator[str]:
        for _ in range(PICKS_MAX):
            yield str(self._env.rng.choice(self._ports))
        for n in self._ports:
            yield str(n)

    async def _pick(
        self, prefix: str, candidates: Iterator[str], new: Obj, claimed: list[str], *, dry_run: bool
    ) -> str:
        await self._cache.fresh()  # the ranges, the free addresses and users' IPAddresses are read from it
        for candidate in candidates:
            key = prefix + candidate
            is_free = self._cache.peek(key) is None and not self._is_taken(key, new)
            if is_free and await self._create(key, new, claimed, dry_run=dry_run):
                return key
        raise InternalError('failed to allocate: range is full')

    async def _take(self, key: str, new: Obj, claimed: list[str], *, dry_run: bool) -> None:
        """Claim an address that the client has chosen."""
        await self._cache.fresh()  # the ranges and users' IPAddresses are read from it
        unchecked = dry_run and key.startswith(PORTS)  # as in upstream's dry run
        in_range = unchecked or self.gives(key, ready=True)
        is_foreign = not unchecked and in_range and self._is_taken(key, new)
        if in_range and not is_foreign and await self._create(key, new, claimed, dry_run=dry_run):
            return
        address = key.rpartition('/')[2]
        if key.startswith(SERVICE_IP_PREFIX):
            valid = ', '.join(map(str, self._networks(family_of(address), ready=True))) or 'empty'
            outside = f'the provided IP ({address}) is not in the valid range. The range of valid IPs is {valid}'
            why = 'provided IP is already allocated' if in_range else outside
            named = new['spec']['clusterIPs']
            missing = [''] * (len(service_families(new)) - len(named))
            raise _refusal(new, 'spec.clusterIPs', named + missing, f'failed to allocate IP {address}: {why}')
        number = int(address)
        ports = enumerate(new['spec'].get('ports') or ())
        field = next((f'ports[{i}].nodePort' for i, p in ports if p.get('nodePort') == number), 'healthCheckNodePort')
        outside = f'not in the valid range. The range of valid ports is {self._ports[0]}-{self._ports[-1]}'
        holder = " to another program of the node's machine" if is_foreign else ''
        why = f'already allocated{holder}' if in_range else outside
        raise _refusal(new, f'spec.{field}', number, f'provided port is {why}')

    def _is_taken(self, key: str, service: Obj) -> bool:
        """Whether the claim is for a node port at which another program would answer."""
        if not (self._node_address and key.startswith(PORTS)):
            return False
        protocols = {port.get('protocol') or 'TCP' for port in spec_of(service).get('ports') or ()}
        return any(is_taken(self._node_address, int(key.removeprefix(PORTS)), protocol) for protocol in protocols)

    async def _create(self, key: str, new: Obj, claimed: list[str], *, dry_run: bool) -> bool:
        if key.startswith(SERVICE_IP_PREFIX) and self._cache.peek(shown_key(key)) is not None:
            return False
        if dry_run:
            return self._cache.peek(key) is None
        if not await self.reserve(key, new):
            return False
        claimed.append(key)
        if key.startswith(SERVICE_IP_PREFIX):
            await self.show(key, new)
        return True

    async def show(self, key: str, service: Obj) -> None:
        """Create the IPAddress object of a claim, unless it exists."""
        labels = {'ipaddress.kubernetes.io/ip-family': family_of(key).name, MANAGED_BY: ALLOCATOR_NAME}
        metadata = {
            'name': key.removeprefix(SERVICE_IP_PREFIX),
            'uid': self._env.new_uid(),
            'labels': labels,
            'creationTimestamp': format_time(self._env.clock.wall()),
        }
        shown = {'apiVersion': IP_ADDRESSES.api_version, 'kind': IP_ADDRESSES.kind, 'metadata': metadata}
        with suppress(KeyExists):
            await self._cache.create(shown_key(key), encode(shown | {'spec': {'parentRef': _parent_ref(service)}}))

    async def reserve(self, key: str, service: Obj) -> bool:
        """Store the claim of an address or node port for a Service. Returns False if it is claimed already."""
        claim = {'metadata': {'name': key.rpartition('/')[2]}, 'owner': key_of(service)}
        try:
            await self._cache.create(key, orjson.dumps(claim))
        except KeyExists:
            return False
        return True

    def gives(self, key: str, *, ready: bool = False) -> bool:
        """Whether the claim `key` is for a port or an address in range; with `ready`, an address in a ready range."""
        prefix, _, address = key.rpartition('/')
        if f'{prefix}/' == PORTS:
            return int(address) in self._ports
        try:
            ip = ip_address(address)
        except ValueError:
            return False
        if ip == self.networks[0][1] or (not ready and any(ip in network for network in self.networks)):
            return True
        return any(ip in network for network in self._networks(family_of(ip), ready=ready))

    async def release(self, keys: list[str], owner: Obj) -> None:
        """Delete these claims and their IPAddresses, except those that name another owner by now."""

        def check_owner(current: Versioned) -> None:
            stored = orjson.loads(current.value)
            if stored.get('owner') != key_of(owner) and spec_of(stored).get('parentRef') != _parent_ref(owner):
                raise KeyMissing(current.key)

        for key in keys:
            for doomed in (shown_key(key), key) if key.startswith(SERVICE_IP_PREFIX) else (key,):
                with suppress(KeyMissing):
                    await self._cache.delete(doomed, check=check_owner)


def _parent_ref(service: Obj) -> Obj:
    return {'resource': 'services', 'namespace': namespace_of(service), 'name': name_of(service)}


def _is_closed(service_cidr: Obj) -> bool:
    return deleting(service_cidr) or condition_is(service_cidr, 'Ready', 'False')


def shown_key(claim: str) -> str:
    """The key of the IPAddress that shows the claim of a cluster IP."""
    return SHOWN_IPS + claim.removeprefix(SERVICE_IP_PREFIX)


def _check_dry_health_port(service: Obj) -> None:
    """Refuse a dry run whose health check would get a number that is no port. Raises InvalidObject.

    Upstream's dry run ignores the range of node ports, and makes up a missing one by counting on from the highest.
    """
    spec = spec_of(service)
    highest = max([0, *(port.get('nodePort') or 0 for port in spec.get('ports') or ())])
    number = spec.get('healthCheckNodePort') or highest + 1
    complaints = names.port_number(number)
    if complaints:
        raise _refusal(service, 'spec.healthCheckNodePort', number, complaints[0])


def _refusal(service: Obj, field: str, value: Any, why: str) -> InvalidObject:
    return InvalidObject('Service', '', name_of(service), [invalid(field, value, why)])
