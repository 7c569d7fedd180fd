"""Formats of texts beyond those in `kcore.meta.names`. Each function returns its complaints.

Source: apimachinery pkg/util/validation/{validation,ip}.go; pkg/apis/core/validation/validation.go.
"""

import re

from kcore.ip import ip_range, is_mapped, parse_cidr, parse_ip, unmapped
from kcore.meta import names
from kcore.meta.names import Complaints

_LINK_LOCAL_MULTICAST = (ip_range('224.0.0.0/24'), ip_range('ff02::/16'))
_SEARCH_LABEL = re.compile('_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?')
_IPV4 = re.compile(r'\.'.join(['(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])'] * 4))
_LEADING_ZEROS = re.compile(r'(?<![^.:])0+(?=[0-9])')


def _pattern(pattern: str, message: str, *examples: str) -> names.NameCheck:
    compiled = re.compile(pattern)
    complaint = (names.regex_error(message, pattern, *examples),)
    return lambda text: () if compiled.fullmatch(text) else complaint


header_name = _pattern(
    '[-A-Za-z0-9]+', "a valid HTTP header must consist of alphanumeric characters or '-'", 'X-Header-Name'
)
percent = _pattern('[0-9]+%', "a valid percent string must be a numeric string followed by an ending '%'", '1%', '93%')


def ip(text: str) -> Complaints:
    return (
        ()
        if _IPV4.fullmatch(text) or parse_ip(text)
        else ('must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)',)
    )


def without_leading_zeros(text: str) -> str:
    """Strip the leading zeros of an IPv4 address.

    Upstream reads `010.0.0.1` as decimal; other programs read it as octal, or refuse it.
    """
    return _LEADING_ZEROS.sub('', text) if '.' in text else text


def legacy_ip(text: str) -> Complaints:
    """Check an IP address in a field that is older than the ban on leading zeros."""
    return ip(without_leading_zeros(text))


def ambiguous_ip(text: str) -> Complaints:
    """Why programs may disagree about an IP address. A text that is no address gets no complaint."""
    plain = without_leading_zeros(text)
    address = parse_ip(plain) if ':' in plain or plain != text else None
    if address and plain != text:
        return ('must not have leading 0s',)
    return ('must not be an IPv4-mapped IPv6 address',) if is_mapped(address) else ()


def ambiguous_cidr(text: str) -> Complaints:
    given, _, length = text.partition('/')
    plain = f'{without_leading_zeros(given)}/{length.lstrip("0") or length[:1]}'
    network = parse_cidr(plain)
    address = parse_ip(given)
    if network is None:
        return ()
    if plain != text:
        return ('must not have leading 0s in IP or prefix length',)
    if is_mapped(address):
        return ('must not have an IPv4-mapped IPv6 address',)
    return () if address == network.network_address else ('must not have bits set beyond the prefix length',)


def cidr(text: str) -> Complaints:
    return () if parse_cidr(text) else ('must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)',)


def endpoint_ip(text: str) -> Complaints:
    """Check the IP address of an endpoint. Unlike upstream, loopback addresses are allowed, because pods have them."""
    address = parse_ip(text)
    if address is None:
        return ip(text)
    address = unmapped(address)
    if address.is_unspecified:
        return (f'may not be unspecified ({text})',)
    if address.is_link_local:
        return ('may not be in the link-local range (169.254.0.0/16, fe80::/10)',)
    if address.is_multicast and any(address in network for network in _LINK_LOCAL_MULTICAST):
        return ('may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)',)
    return ()


def external_ip(text: str) -> Complaints:
    address = parse_ip(text)
    if address and unmapped(address).is_loopback:
        return ('may not be in the loopback range (127.0.0.0/8, ::1/128)',)
    return endpoint_ip(text)


def host_name(text: str) -> Complaints:
    return ('must be a DNS name, not an IP address',) if parse_ip(text) else names.dns_subdomain(text)


def search_domain(text: str) -> Complaints:
    """Check a DNS search domain: a subdomain that may have underscores and a final dot, or the root."""
    name = text.removesuffix('.')
    relaxed = len(name) <= names.DNS_SUBDOMAIN_MAX and all(map(_SEARCH_LABEL.fullmatch, name.split('.')))
    found = () if relaxed or text == '.' else names.dns_subdomain(name)
    return tuple(complaint.replace("characters, '-'", "characters, '_', '-'") for complaint in found)


def domain(text: str) -> Complaints:
    labels = text.removesuffix('.').split('.')
    found = names.dns_subdomain('.'.join(labels))
    if found:
        return found
    if len(labels) < 2:
        return ('should be a domain with at least two segments separated by dots',)
    return names.dns_label(max(labels, key=len))


def no_backsteps(path: str) -> Complaints:
    return ("must not contain '..'",) if '..' in path.split('/') else ()


def absolute_path(path: str) -> Complaints:
    return () if path.startswith('/') else ('must be an absolute path',)


def relative_path(path: str) -> Complaints:
    return (('must be a relative path',) if path.startswith('/') else ()) + no_backsteps(path)


@names.remembered
def volume_path(path: str) -> Complaints:
    """Check the path of a file that the node writes into a volume, where names that start with `..` are reserved."""
    reserved = path.startswith('..') and not path.startswith('../')
    return relative_path(path) + (("must not start with '..'",) if reserved else ())


def annotation_key(text: str) -> Complaints:
    return names.label_key(text.lower())
