"""Which Services the Ingresses and Gateway routes name, and which of them the built-in proxy connects to."""

from collections.abc import Iterator
from typing import NamedTuple

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kcore.contracts.balancer import entries_of
from kcore.contracts.ingress import CONTROLLER, INGRESSCLASSES, INGRESSES, ROUTES, class_of
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, get_path, namespace_of, spec_of, status_of

_USUAL_CLASSES = frozenset({'', 'kubeling', 'nginx'})
"""The ingress class names that the built-in proxy serves, unless an IngressClass says otherwise."""


class RouteBackend(NamedTuple):
    service: Ref
    port: int | str | None


def of_ingress(ingress: Obj) -> Iterator[RouteBackend]:
    spec = spec_of(ingress)
    paths = (path for rule in spec.get('rules') or () for path in get_path(rule, 'http.paths') or ())
    for backend in (spec.get('defaultBackend') or {}, *(path['backend'] for path in paths)):
        service = backend.get('service')
        if service:
            port = service['port'].get('number') or service['port'].get('name')
            yield RouteBackend(Ref(SERVICES, namespace_of(ingress), service['name']), port)


def of_route(route: Obj) -> Iterator[RouteBackend]:
    for rule in spec_of(route).get('rules') or ():
        for ref in rule.get('backendRefs') or ():
            if (ref.get('group', ''), ref.get('kind', 'Service')) == ('', 'Service'):
                yield RouteBackend(
                    Ref(SERVICES, ref.get('namespace') or namespace_of(route), ref['name']), ref.get('port')
                )


async def proxied(reader: Reader, service: Ref) -> dict[int | str | None, Ref]:
    """The ports of a Service that the built-in proxy uses, each with an Ingress or route of its namespace."""
    found: dict[int | str | None, Ref] = {}
    for resource in (INGRESSES, *ROUTES):
        for obj in await reader.objects(resource, service.namespace, containing=f'"{service.name}"'):
            if resource == INGRESSES:
                backends = of_ingress(obj) if await _is_built_in(reader, obj) else iter(())
            else:
                ours = any(parent['controllerName'] == CONTROLLER for parent in status_of(obj).get('parents') or ())
                backends = of_route(obj) if ours else iter(())
            found |= {backend.port: Ref.of(resource, obj) for backend in backends if backend.service == service}
    return found


async def _is_built_in(reader: Reader, ingress: Obj) -> bool:
    name = class_of(ingress)
    found = await reader.get(Ref(INGRESSCLASSES, '', name)) if name else None
    ours = spec_of(found).get('controller') == CONTROLLER if found else name in _USUAL_CLASSES
    return ours and bool(entries_of(ingress))
