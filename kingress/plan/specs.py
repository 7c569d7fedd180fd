"""The hosts and paths of an Ingress."""

from kcore.meta.objects import Obj, get_path, spec_of

PREFIX = 'nginx.ingress.kubernetes.io/'
ALL_REFUSED = 'All requests get 503'
"""The last sentence of the event that closes an Ingress."""
SPECIAL = frozenset('*+?()[]{}|^$\\')
"""A path without these characters is plain text, even where paths are expressions."""


def hosts_of(ingress: Obj) -> list[bytes]:
    return [*dict.fromkeys(rule.get('host', '').encode() for rule in spec_of(ingress).get('rules') or ())]


def paths_of(ingress: Obj) -> list[tuple[bytes, Obj]]:
    rules = spec_of(ingress).get('rules') or ()
    return [(rule.get('host', '').encode(), path) for rule in rules for path in get_path(rule, 'http.paths') or ()]
