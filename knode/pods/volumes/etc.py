"""What a container finds in /etc/hosts and /etc/resolv.conf, as pure functions of its pod.

Source: pkg/kubelet/kubelet_pods.go (managedHostsFileContent), pkg/kubelet/network/dns/dns.go.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.ip import IPV4, parse_ip
from kcore.meta.objects import Obj

HOSTNAME_CHARS_MAX = 63
SERVERS_MAX = 3
SEARCHES_MAX = 32
"""The most name servers and search domains that resolvers read. The rest is left out."""
DOMAIN_CHARS_MAX = 253
SEARCH_CHARS_MAX = 2048
"""The longest search domain, and the longest list of them."""
NDOTS = {'ndots': '5'}
MANAGED = '# Kubernetes-managed hosts file'
LOCAL = (
    '127.0.0.1\tlocalhost',
    '::1\tlocalhost ip6-localhost ip6-loopback',
    'fe00::0\tip6-localnet',
    'fe00::0\tip6-mcastprefix',
    'fe00::1\tip6-allnodes',
    'fe00::2\tip6-allrouters',
)


def hostname(pod: Obj, *, own_network: bool = False, domain: str = CLUSTER_DOMAIN) -> str:
    """A pod's host name; empty if it uses the machine's. In the network of a private node it has the node's name."""
    if pod['spec'].get('hostNetwork'):
        return str(pod['spec'].get('nodeName', ''))[:HOSTNAME_CHARS_MAX] if own_network else ''
    given = pod['spec'].get('hostnameOverride') or pod['spec'].get('hostname') or pod['metadata']['name']
    name = _shortened(str(given))
    return domain_name(pod, domain) or name if pod['spec'].get('setHostnameAsFQDN') else name


def domain_name(pod: Obj, domain: str) -> str:
    """A pod's full DNS name below its headless Service; empty without a subdomain, or with `hostnameOverride`."""
    spec = pod['spec']
    if not spec.get('subdomain') or spec.get('hostnameOverride'):
        return ''
    name = _shortened(str(spec.get('hostname') or pod['metadata']['name']))
    return f'{name}.{spec["subdomain"]}.{pod["metadata"]["namespace"]}.svc.{domain}'


def _shortened(name: str) -> str:
    """A host name that is cut to the length of a DNS label. Like a label, it ends in a letter or a digit."""
    return name[:HOSTNAME_CHARS_MAX].rstrip('-.')


def hosts(
    pod: Obj, addresses: tuple[str, ...], of_machine: str, *, own_network: bool = False, domain: str = CLUSTER_DOMAIN
) -> str:
    """A pod's /etc/hosts. of_machine: the node's own file, on which that of a hostNetwork pod is based."""
    host_network = pod['spec'].get('hostNetwork')
    header = f'{MANAGED} (host network).' if host_network else f'{MANAGED}.'
    if host_network and not own_network:
        lines = [header, of_machine.rstrip('\n')]
    else:
        names = [n for n in (domain_name(pod, domain), hostname(pod, own_network=own_network, domain=domain)) if n]
        lines = [header, *LOCAL, *('\t'.join([address, *dict.fromkeys(names)]) for address in addresses)]
    aliases = pod['spec'].get('hostAliases') or ()
    if aliases:
        lines += ['', '# Entries added by HostAliases.']
        lines += ['\t'.join([a['ip'], *(a.get('hostnames') or ())]) for a in aliases]
    return '\n'.join(lines) + '\n'


def asks_cluster(pod: Obj) -> bool:
    """Whether the pod's DNS policy uses the cluster's name server."""
    policy = pod['spec'].get('dnsPolicy') or 'ClusterFirst'
    return policy == 'ClusterFirstWithHostNet' or (policy == 'ClusterFirst' and not pod['spec'].get('hostNetwork'))


@dataclass(frozen=True, slots=True)
class Resolver:
    """The settings in a resolv.conf."""

    servers: tuple[str, ...] = ()
    searches: tuple[str, ...] = ()
    options: Mapping[str, str] = field(default_factory=dict)
    """The options by name. The value of a switch is empty."""

    @property
    def addresses(self) -> list[str]:
        """The servers that are IP addresses, of which those of IPv6 may name an interface. Resolvers skip the rest."""
        return [server for server in self.servers if IPV4.is_address(server) or _is_ipv6(server)]

    @property
    def text(self) -> str:
        lines = [f'search {" ".join(self.searches)}'] if self.searches else []
        lines += [f'nameserver {server}' for server in self.servers]
        if self.options:
            lines.append('options ' + ' '.join(f'{k}:{v}' if v else k for k, v in self.options.items()))
        return ''.join(f'{line}\n' for line in lines)


def _is_ipv6(server: str) -> bool:
    address, _, interface = server.partition('%')
    return ':' in address and parse_ip(address) is not None and '#' not in interface


def parse(text: str) -> Resolver:
    """Read the machine's resolv.conf as a kubelet does, which ignores `domain` and `sortlist`."""
    servers: list[str] = []
    searches: list[str] = []
    options: dict[str, str] = {}
    for line in text.splitlines():
        word, *rest = line.split() or ['']
        if word == 'nameserver':
            servers += rest[:1]
        elif word == 'search':
            # With the root among the domains, musl resolves no full name.
            searches = [domain.removesuffix('.') for domain in rest if domain != '.']
        elif word == 'options':
            options |= {name: value for name, _, value in (option.partition(':') for option in rest)}
    return Resolver(_unique(servers), _unique(searches), options)


def resolver(pod: Obj, of_machine: Resolver, cluster: str = '', domain: str = CLUSTER_DOMAIN) -> Resolver:
    """The settings that a pod asks for, before `within_limits`.

    cluster: the address of the cluster's name server. If it is empty, the policies that use it mean Default.
    """
    spec = pod['spec']
    base = Resolver() if spec.get('dnsPolicy') == 'None' else of_machine
    if cluster and asks_cluster(pod):
        domains = f'{pod["metadata"]["namespace"]}.svc.{domain}', f'svc.{domain}', domain
        base = Resolver((cluster,), (*domains, *base.searches), NDOTS)
    wanted = spec.get('dnsConfig') or {}
    return Resolver(
        _unique([*base.servers, *(wanted.get('nameservers') or ())]),
        _unique([*base.searches, *(wanted.get('searches') or ())]),
        {**base.options, **{option['name']: option.get('value') or '' for option in wanted.get('options') or ()}},
    )


def within_limits(wanted: Resolver) -> Resolver:
    """The settings without the servers and search domains that exceed the limits of resolvers."""
    searches = [domain for domain in wanted.searches[:SEARCHES_MAX] if len(domain) <= DOMAIN_CHARS_MAX]
    while len(' '.join(searches)) > SEARCH_CHARS_MAX:
        searches.pop()
    return replace(wanted, servers=wanted.servers[:SERVERS_MAX], searches=tuple(searches))


def omissions(wanted: Resolver, applied: Resolver) -> Iterator[str]:
    """The messages of a kubelet about what `within_limits` has left out."""
    if applied.servers != wanted.servers:
        yield (
            'Nameserver limits were exceeded, some nameservers have been omitted, '
            f'the applied nameserver line is: {" ".join(applied.servers)}'
        )
    if applied.searches != wanted.searches:
        yield (
            'Search Line limits were exceeded, some search paths have been omitted, '
            f'the applied search line is: {" ".join(applied.searches)}'
        )


def without_local_servers(of_machine: Resolver, relay: str, is_of_cluster: Callable[[str], bool]) -> Resolver:
    """The settings for a pod with its own network. The agent's relay takes the place of each server that it lacks.

    Such a pod reaches neither the machine's stub resolver, nor IPv6, nor a server within the ranges of its cluster.
    """
    if not relay:
        return of_machine

    def is_reached(server: str) -> bool:
        is_routed = IPV4.is_address(server) and not server.startswith(('0.', '127.', '169.254.'))
        return is_routed and IPV4.is_address(relay) and not is_of_cluster(server)  # else the pod may have no IPv4

    servers = _unique(server if is_reached(server) else relay for server in of_machine.addresses)
    return replace(of_machine, servers=servers or (relay,))


def _unique(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(texts))
