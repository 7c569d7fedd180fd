"""Which Ingresses are written for ingress-nginx, and the paths that it refuses.

Snippets and a path that another Ingress has are refused there too, and have their own warnings here.
Source: kubernetes/ingress-nginx, internal/ingress/inspector.
"""

import re
from collections.abc import Iterator, Sequence

from kcore.contracts.ingress import CONTROLLER, DEFAULT_MARK, class_of
from kcore.meta.objects import Obj, annotations_of, name_of, spec_of
from kingress.plan.specs import PREFIX, paths_of

NGINX = 'nginx'
"""The class name of ingress-nginx. It is served unless another controller has an IngressClass of this name."""
BUILT_IN_CLASS = 'kubeling'

_PLAIN = re.compile(r'[\w./-]*', re.ASCII)
_FORBIDDEN = (
    *('_by_lua', '/var/run/secrets'),
    *(f'/etc/{name}' for name in ('group', 'ingress-controller', 'nginx', 'passwd', 'shadow')),
)
_DIRECTIVES = ('alias', 'root')
"""These words are forbidden before a semicolon."""


def served_classes(classes: Sequence[Obj]) -> dict[str, bool]:
    """Whether we serve each class name, given all IngressClasses. An Ingress without a class has the empty name."""
    served = {name_of(c): spec_of(c).get('controller') == CONTROLLER for c in classes}
    is_default = any(served[name_of(c)] and annotations_of(c).get(DEFAULT_MARK) == 'true' for c in classes)
    return {NGINX: any(served.values()), '': is_default, **served}


def has_nginx_class(ingress: Obj) -> bool:
    """Whether the Ingress has the defaults of ingress-nginx: its class is `nginx`, or one such as `nginx-internal`."""
    return NGINX in class_of(ingress)


def has_nginx_annotation(ingress: Obj) -> bool:
    return any(key.startswith(PREFIX) for key in annotations_of(ingress))


def is_for_nginx(ingress: Obj) -> bool:
    """Whether the Ingress's class or annotations name ingress-nginx."""
    return has_nginx_class(ingress) or has_nginx_annotation(ingress)


def may_be_for_nginx(ingress: Obj) -> bool:
    """Whether ingress-nginx may serve the Ingress elsewhere. A class such as `traefik` says that it will not."""
    return class_of(ingress) in {'', BUILT_IN_CLASS} or is_for_nginx(ingress)


def closing_refusals(ingress: Obj) -> list[str]:
    """Why an Ingress is closed: it is written for ingress-nginx, which would refuse it for a path."""
    return [*refusals(ingress)] if is_for_nginx(ingress) else []


def refusals(ingress: Obj) -> Iterator[str]:
    for _, entry in paths_of(ingress):
        path = entry.get('path') or ''
        refusal = f'ingress-nginx would refuse the path {path[:200]}'
        words = [word for word in _FORBIDDEN if word in path]
        words += [word for word in _DIRECTIVES if word in path.rpartition(';')[0]]
        if words:
            yield f'{refusal}, because it contains {words[0]}; choose another path'
        elif entry['pathType'] != 'ImplementationSpecific' and not _PLAIN.fullmatch(path):
            yield f'{refusal} with pathType {entry["pathType"]}; use ImplementationSpecific'
