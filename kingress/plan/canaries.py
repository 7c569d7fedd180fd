"""Canary Ingresses. Each lends its backends to the paths of a main Ingress, whose annotations apply to both.

A canary never has rules of its own in the table. So one that is closed leaves all requests to the main Ingress.
Source: kubernetes/ingress-nginx, annotations.md, "Canary", and mergeAlternativeBackends in controller.go.
"""

import hashlib
from dataclasses import replace

from kcore.meta.objects import Obj, annotations_of, key_of, namespace_of, spec_of, uid_of
from kingress.plan import guards, values
from kingress.plan.balancing import Balancing
from kingress.plan.model import RoutingPlan, Unusable, service_of
from kingress.plan.nginx import closing_refusals
from kingress.plan.reader import AnnotationReader
from kingress.plan.specs import PREFIX, paths_of
from kingress.routing.affinity import SessionCookie
from kingress.routing.canary import CanaryPolicy
from kingress.routing.patterns import Matcher, metered
from kingress.routing.table import Backend

NO_TRAFFIC = 'The canary gets no requests'
WEIGHT_TOTAL = 100
"""The default of `canary-weight-total`, and its least value."""
Place = tuple[str, bytes, str, str]
"""A namespace, a host, a path and its type. The last three are empty for a default backend."""


def is_canary(ingress: Obj) -> bool | None:
    """Whether an Ingress is a canary; None if its annotation is invalid."""
    try:
        return values.switch(annotations_of(ingress).get(PREFIX + 'canary', '').strip())
    except ValueError:
        return None


def _place(ingress: Obj, host: bytes, entry: Obj) -> Place:
    if 'pathType' not in entry:
        return namespace_of(ingress), b'', '', ''
    return namespace_of(ingress), host, entry.get('path') or '/', entry['pathType']


def _shown(place: Place) -> str:
    _, host, path, kind = place
    return f'{host.decode()}{path[:200]} with pathType {kind}' if kind else 'a default backend'


class Canary:
    """The annotations of one canary Ingress."""

    def __init__(self, plan: RoutingPlan, ingress: Obj) -> None:
        self.ingress = ingress
        self._reader = reader = AnnotationReader(plan, ingress, consequence=NO_TRAFFIC)
        take = reader.left.pop
        take('canary')
        self._is_sticky = take('affinity-canary-behavior', '') != 'legacy'
        value = take('canary-by-header-value', '').strip()
        total = max(reader.unless_empty('canary-weight-total', values.count) or 0, WEIGHT_TOTAL)
        self._policy = CanaryPolicy(
            header=take('canary-by-header', '').strip().lower().replace('_', '-').encode(),
            value=value.encode(),
            pattern=reader.unless_empty('canary-by-header-pattern', lambda text: None if value else self._test(text)),
            cookie=take('canary-by-cookie', '').strip().encode(),
            share=(reader.unless_empty('canary-weight', values.count) or 0) / total,
        )
        self.balancing = Balancing(reader)
        for name, text in reader.left.items():
            if name.startswith('canary') and guards.steers(PREFIX + name, text):
                reader.close(PREFIX + name, 'ingress-nginx has no such annotation')
        for text in closing_refusals(ingress):
            plan.close(ingress, 'RefusedByNginx', f'{text}. {NO_TRAFFIC}')

    def _test(self, expression: str) -> Matcher:
        compiled = self._reader.plan.shares.regex(self.ingress, expression.encode())
        return metered(compiled.search, compiled.programsize)

    def compare(self, main: Obj) -> None:
        """Close the canary if it asks for a protection that the main Ingress does not give it."""
        theirs = annotations_of(main)
        differing = {key: value for key, value in annotations_of(self.ingress).items() if theirs.get(key) != value}
        for key, value in differing.items():
            if guards.protects(key, value):
                self._reader.close(key, f'a canary has the protections of Ingress {key_of(main)}, which differ')
        self._reader.warn_of_ignored(
            [PREFIX + name for name in self._reader.left if PREFIX + name in differing], 'a canary'
        )

    def sessions(self, of_main: SessionCookie | None, path: str) -> tuple[CanaryPolicy, SessionCookie | None]:
        """The policy for a path, and the cookie for the requests that the canary gets."""
        tag = hashlib.sha256(uid_of(self.ingress).encode()).hexdigest()[:8].encode()
        own = of_main if self._is_sticky else self.balancing.session(path)
        deciding = of_main or own
        return replace(self._policy, session=deciding and replace(deciding, tag=tag)), own and replace(own, tag=tag)


class Canaries:
    """Joins canaries to the paths of main Ingresses in their own namespace: no other may take a tenant's requests."""

    def __init__(self, plan: RoutingPlan) -> None:
        self._plan = plan
        self._mains: dict[Place, Obj] = {}
        self._joined: dict[Place, tuple[Canary, Obj]] = {}

    def add_main(self, ingress: Obj) -> None:
        for place, _ in _backends(ingress):
            self._mains.setdefault(place, ingress)

    def add(self, ingress: Obj) -> None:
        """Add a canary, after all main Ingresses and all older canaries."""
        plan = self._plan
        backends = _backends(ingress)
        try:
            plan.shares.take(ingress, 'paths', len(backends))
        except ValueError as e:
            plan.close(ingress, 'NotServed', f'{e}. {NO_TRAFFIC}')
            return
        canary = Canary(plan, ingress)
        for main in {uid_of(one): one for place, _ in backends if (one := self._mains.get(place))}.values():
            canary.compare(main)
        for place, ref in backends if uid_of(ingress) not in plan.closed else ():
            if place not in self._mains:
                text = f'a canary needs a main Ingress in its namespace, and none has {_shown(place)}'
                plan.warn(ingress, 'NotServed', text)
            elif (first := self._joined.setdefault(place, (canary, ref))[0]) is not canary:
                plan.warn(ingress, 'Conflict', f'Ingress {key_of(first.ingress)} is the canary for {_shown(place)}')

    def find(self, main: Obj, host: bytes, entry: Obj) -> tuple[Canary, Backend] | None:
        """The canary for a path or default backend of a main Ingress, if its Service can be used."""
        found = self._joined.get(_place(main, host, entry))
        if found is None:
            return None
        canary, ref = found
        try:
            return canary, self._plan.backend(*service_of(canary.ingress, ref))
        except Unusable as e:
            self._plan.warn(canary.ingress, e.reason, str(e))
            return None


def _backends(ingress: Obj) -> list[tuple[Place, Obj]]:
    default = spec_of(ingress).get('defaultBackend')
    entries = [*paths_of(ingress), *([(b'', {'backend': default})] if default else [])]
    return [(_place(ingress, host, entry), entry['backend']) for host, entry in entries]
