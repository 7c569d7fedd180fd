"""The annotation `server-alias`, which gives the hosts of an Ingress further names.

The rules are copied to each alias before anything else is planned, so an alias has every protection of its host.
Source: kubernetes/ingress-nginx, createServers in controller.go.
"""

from collections.abc import Sequence

from kcore.meta.objects import Obj, annotations_of, namespace_of, spec_of
from kcore.regexes import within
from kingress.plan import values
from kingress.plan.canaries import is_canary
from kingress.plan.specs import PREFIX, hosts_of

ALIASES_MAX = 64
"""The most aliases of a host."""


def parse(text: str) -> list[str]:
    """The names in the annotation. Raises ValueError."""
    names = values.words(text)
    within(len(names), ALIASES_MAX, 'aliases')
    return [f'*.{values.host(name[2:])}' if name.startswith('*.') else values.host(name) for name in names]


def with_aliases(ingresses: Sequence[Obj]) -> list[Obj]:
    """The Ingresses with rules and certificates for the aliases that their namespace has given to their hosts.

    A host has the aliases of its oldest Ingress with any. A name that is a host or an older alias is left out.
    """
    mains = [ingress for ingress in ingresses if not is_canary(ingress)]
    taken = {host.decode() for ingress in mains for host in hosts_of(ingress)}
    aliases: dict[str, dict[str, list[str]]] = {}
    for ingress in mains:
        try:
            names = parse(annotations_of(ingress).get(PREFIX + 'server-alias', ''))
        except ValueError:  # `Annotations` closes the Ingress
            continue
        for host in filter(None, hosts_of(ingress)) if names else ():
            own = aliases.setdefault(namespace_of(ingress), {})
            taken.update(own.setdefault(host.decode(), [name for name in dict.fromkeys(names) if name not in taken]))
    return [_extended(one, aliases[namespace_of(one)]) if namespace_of(one) in aliases else one for one in ingresses]


def _extended(ingress: Obj, aliases: dict[str, list[str]]) -> Obj:
    spec = spec_of(ingress)
    rules = spec.get('rules') or []
    copies = [rule | {'host': alias} for rule in rules for alias in aliases.get(rule.get('host'), ())]
    tls = [
        entry | {'hosts': [name for host in entry.get('hosts') or () for name in (host, *aliases.get(host, ()))]}
        for entry in spec.get('tls') or ()
    ]
    return ingress | {'spec': spec | {'rules': rules + copies, 'tls': tls}}
