"""What the admission webhook of ingress-nginx refuses in an Ingress's paths, with its default settings.

Snippets and a path that another Ingress has are refused there too, and have their own warnings here.
Source: kubernetes/ingress-nginx, internal/ingress/inspector.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from kcore.meta.objects import Obj
from kingress.plan.specs import paths_of

_PLAIN = re.compile(r'[\w./-]*', re.ASCII)
_FORBIDDEN = (
    *('_by_lua', '/var/run/secrets'),
    *(f'/etc/{name}' for name in ('group', 'ingress-controller', 'nginx', 'passwd', 'shadow')),
)
_DIRECTIVES = ('alias', 'root')
"""These words are forbidden before a semicolon."""


def refusals(ingress: Obj) -> Iterator[str]:
    for _, entry in paths_of(ingress):
        path = entry.get('path') or ''
        refusal = f'ingress-nginx would refuse the path {path[:200]}'
        words = [word for word in _FORBIDDEN if word in path]
        words += [word for word in _DIRECTIVES if word in path.rpartition(';')[0]]
        if words:
            yield f'{refusal}, because it contains {words[0]}'
        elif entry['pathType'] != 'ImplementationSpecific' and not _PLAIN.fullmatch(path):
            yield f'{refusal} with pathType {entry["pathType"]}; use ImplementationSpecific'
