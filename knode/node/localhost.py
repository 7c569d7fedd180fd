"""Recognises the addresses that lead to the node's own machine, which users' objects must not make the node dial."""

from kcore.ip import ip_address, unmapped


def is_below_localhost(name: str) -> bool:
    """Whether a name such as `registry.localhost` stands for localhost, whatever a resolver says. Source: RFC 6761."""
    return name.lower().rstrip('.').endswith('.localhost')


def is_machine_local(host: str) -> bool:
    """Whether a host is a loopback, unspecified or link-local address, which only this machine can reach."""
    try:
        address = unmapped(ip_address(host))
    except ValueError:
        return host == 'localhost' or is_below_localhost(host)
    return address.is_loopback or address.is_unspecified or address.is_link_local
