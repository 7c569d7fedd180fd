"""IP addresses, CIDRs and URLs. Source: apiserver pkg/cel/library/{ip,cidr,urls}.go; Go's net/netip and net/url."""

import re
from dataclasses import dataclass
from urllib.parse import parse_qs, quote, unquote_to_bytes

from kcore.cel.library.table import Table, succeeds
from kcore.cel.values import EvalError
from kcore.ip import IPAddress, ip_address, ip_range, is_mapped

_URL = re.compile(
    r'(?:(?P<scheme>[A-Za-z][A-Za-z0-9+.-]*):)?(?://(?:[^/?#]*@)?(?P<host>[^/?#]*))?(?P<path>[^?#]*)(?:\?(?P<query>[^#]*))?'
)
_HOST = re.compile(r'(?:\[(?P<v6>[^\]]*)\]|(?P<name>[^:\[ \\^`{|}]*))(?::(?P<port>[0-9]*))?')
_ESCAPED_PATH = re.compile(r"[\w\-.~!$&'()*+,;=:@/%\[\]]*", re.ASCII)


@dataclass(frozen=True, slots=True)
class Ip:
    cel_type = 'net.IP'
    address: IPAddress

    def is_link_local_multicast(self) -> bool:
        packed = self.address.packed
        return packed[:3] == bytes((224, 0, 0)) if len(packed) == 4 else packed[0] == 0xFF and packed[1] & 0xF == 2

    def is_global_unicast(self) -> bool:
        a = self.address
        return not (a.is_unspecified or a.is_loopback or a.is_multicast or a.is_link_local or a.packed == b'\xff' * 4)


@dataclass(frozen=True, slots=True)
class Cidr:
    cel_type = 'net.CIDR'
    ip: Ip
    bits: int

    def __str__(self) -> str:
        return f'{self.ip.address}/{self.bits}'

    def masked(self) -> Cidr:
        return Cidr(Ip(ip_range(str(self), strict=False).network_address), self.bits)

    def contains_ip(self, other: Ip) -> bool:
        return other.address in ip_range(str(self), strict=False)

    def contains(self, other: Cidr) -> bool:
        return self.bits <= other.bits and self.contains_ip(other.ip)


@dataclass(frozen=True, slots=True)
class Url:
    cel_type = 'kubernetes.URL'
    text: str
    scheme: str
    host: str
    hostname: str
    port: str
    path: str
    query: str


def _ip(text: str) -> Ip:
    try:
        address = ip_address(text)
    except ValueError:
        raise EvalError(f'IP Address "{text}" parse error during conversion from string') from None
    if '%' in text:
        raise EvalError(f'IP address "{text}" with zone value is not allowed')
    if is_mapped(address):
        raise EvalError(f'IPv4-mapped IPv6 address "{text}" is not allowed')
    return Ip(address)


def _cidr(text: str) -> Cidr:
    host, _, bits = text.partition('/')
    ip = _ip(host)
    if not re.fullmatch('0|[1-9][0-9]{0,2}', bits) or int(bits) > ip.address.max_prefixlen:
        raise EvalError(f'network address parse error during conversion from string: {text}')
    return Cidr(ip, int(bits))


def url(text: str) -> Url:
    """An absolute URL or an absolute path."""
    parts = _URL.match(text)
    assert parts is not None, 'every part is optional'
    scheme, host, path, query = parts.groups('')
    address = _HOST.fullmatch(host)
    malformed = re.search(r'[\x00-\x1f\x7f]', text) or re.search('%(?![0-9A-Fa-f]{2})', host + path)
    if address is None or malformed or not (scheme or text.startswith('/')):
        raise EvalError(f'URL parse error during conversion from string: parse "{text}": invalid URI for request')
    if not path.startswith('/'):  # opaque, as in mailto:
        path = ''
    elif not _ESCAPED_PATH.fullmatch(path):
        path = quote(unquote_to_bytes(path), safe='$&+,/:;=@')
    v6, name, port = address.groups('')
    return Url(text, scheme.lower(), host, v6 or name, port, path, query)


ADDRESSES: Table = {
    'ip(string) net.IP': _ip,
    'isIP(string) bool': succeeds(_ip),
    'ip/isCanonical(string) bool': lambda text: str(_ip(text).address) == text,
    'string(net.IP) string': lambda ip: str(ip.address),
    'net.IP.family() int': lambda ip: ip.address.version,
    'net.IP.isUnspecified() bool': lambda ip: ip.address.is_unspecified,
    'net.IP.isLoopback() bool': lambda ip: ip.address.is_loopback,
    'net.IP.isLinkLocalUnicast() bool': lambda ip: ip.address.is_link_local,
    'net.IP.isLinkLocalMulticast() bool': Ip.is_link_local_multicast,
    'net.IP.isGlobalUnicast() bool': Ip.is_global_unicast,
    'cidr(string) net.CIDR': _cidr,
    'isCIDR(string) bool': succeeds(_cidr),
    'string(net.CIDR) string': str,
    'net.CIDR.containsIP(net.IP) bool': Cidr.contains_ip,
    'net.CIDR.containsIP(string) bool': lambda cidr, text: cidr.contains_ip(_ip(text)),
    'net.CIDR.containsCIDR(net.CIDR) bool': Cidr.contains,
    'net.CIDR.containsCIDR(string) bool': lambda cidr, text: cidr.contains(_cidr(text)),
    'net.CIDR.ip() net.IP': lambda cidr: cidr.ip,
    'net.CIDR.masked() net.CIDR': Cidr.masked,
    'net.CIDR.prefixLength() int': lambda cidr: cidr.bits,
}
URLS: Table = {
    'url(string) kubernetes.URL': url,
    'isURL(string) bool': succeeds(url),
    'kubernetes.URL.getScheme() string': lambda u: u.scheme,
    'kubernetes.URL.getHost() string': lambda u: u.host,
    'kubernetes.URL.getHostname() string': lambda u: u.hostname,
    'kubernetes.URL.getPort() string': lambda u: u.port,
    'kubernetes.URL.getEscapedPath() string': lambda u: u.path,
    'kubernetes.URL.getQuery() map<string,list<string>>': lambda u: parse_qs(u.query, keep_blank_values=True),
}
