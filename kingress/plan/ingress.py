"""All Ingresses of the built-in classes as one table, served on ports 80 and 443 of one address."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from kcore.contracts.balancer import INGRESS_ANNOTATION, entries_of
from kcore.contracts.ingress import INGRESSCLASSES, INGRESSES, class_of
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, key_of, name_of, namespace_of, spec_of, uid_of
from kingress.plan import localhost
from kingress.plan.addresses import Frontend
from kingress.plan.aliases import with_aliases
from kingress.plan.annotations import Annotations
from kingress.plan.balancing import Balancing
from kingress.plan.canaries import Canaries, is_canary
from kingress.plan.hosts import HostSettings
from kingress.plan.model import Port, RoutingPlan, Unusable, service_of
from kingress.plan.nginx import closing_refusals, served_classes
from kingress.plan.served import Served
from kingress.plan.specs import ALL_REFUSED, SPECIAL, hosts_of, paths_of
from kingress.plan.tls import Certificates, Contexts
from kingress.routing import certificates, filters, variables
from kingress.routing.affinity import SessionCookie
from kingress.routing.messages import Filter, Request
from kingress.routing.paths import percent_decoded
from kingress.routing.patterns import any_case, covering_pattern, metered_matcher
from kingress.routing.table import Backend, HostRules, PathKind, PortSite, RoutingRule, host_patterns

SERVICE = {'namespace': 'kube-system', 'name': 'kubeling-ingress', 'annotations': {INGRESS_ANNOTATION: 'true'}}
KINDS: dict[str, PathKind] = {'Exact': 'exact', 'Prefix': 'prefix', 'ImplementationSpecific': 'start'}
ACME = '/.well-known/acme-challenge/'
CLOSED = RoutingRule(
    (Backend(filters=(filters.refuse(503, 'the Ingress cannot be served as written; see its events'),)),)
)


async def plan_ingresses(plan: RoutingPlan) -> None:
    ours = _select(plan)
    if ours:
        with plan.alone(ours[0]):
            await _serve(plan, ours)


async def _serve(plan: RoutingPlan, ours: list[Obj]) -> None:
    frontend = Frontend(plan, ours[0], SERVICE, (Port(80), Port(443)))
    table = IngressTable(plan, frontend.port)
    contexts = await table.fill(ours)
    listeners = {b'': dict(table.hosts)}
    secure = PortSite(listeners, {b'': certificates.fallback()} | contexts, deep=False)
    secure.streams = table.settings.streams
    secure.verifiers = table.settings.verifiers
    plain = PortSite(listeners, deep=False)
    problems = (
        frontend.refusal,
        frontend.serve(Port(80), plain),
        frontend.serve(Port(443), secure),
    )
    if frontend.entries:  # else the sites lack their source ranges
        localhost.serve(plan, plain, secure, frontend.port)
    entries = [] if all(problems[1:]) else _status_entries(frontend.entries)
    for ingress in ours:
        for problem in filter(None, problems):
            plan.warn(ingress, 'NotServed', problem)
        _publish(plan, ingress, entries)


def _select(plan: RoutingPlan) -> list[Obj]:
    """The Ingresses to serve. One that has moved to another class loses our address."""
    classes = plan.oldest_first(INGRESSCLASSES)
    served = served_classes(classes)
    own = sorted(name_of(c) for c in classes if served[name_of(c)])
    key = key_of({'metadata': SERVICE})
    ours = []
    address = _status_entries(plan.entries(plan.get(SERVICES, key) or {}))
    for ingress in plan.oldest_first(INGRESSES):
        name = class_of(ingress)
        if served.get(name):
            ours.append(ingress)
        elif address and entries_of(ingress) == address:
            plan.services.add(key)
            _publish(plan, ingress, [])
        elif own and name not in served and not entries_of(ingress):
            plan.warn(ingress, 'UnknownClass', f'IngressClass {name} does not exist; the built-in one is {own[0]}')
    return ours


def _status_entries(entries: list[Obj]) -> list[Obj]:
    return [{key: entry[key] for key in ('ip', 'ports') if key in entry} for entry in entries]


def _publish(plan: RoutingPlan, ingress: Obj, entries: list[Obj]) -> None:
    if entries != entries_of(ingress):
        plan.set_status(INGRESSES, ingress, {'loadBalancer': {'ingress': entries}})


def _answering(*respond: Filter) -> RoutingRule:
    return RoutingRule((Backend(filters=respond),))


class IngressTable:
    """Builds the routing table of all Ingresses.

    Host-wide settings of ingress-nginx apply here within one namespace.
    """

    def __init__(self, plan: RoutingPlan, port: Callable[[int], int]) -> None:
        """port: maps 80 and 443 to the numbers at which they are served."""
        self._plan = plan
        self._port = port
        self._tls = Certificates(plan)
        self.hosts: dict[bytes, HostRules] = defaultdict(HostRules)
        self._owners: dict[tuple[bytes, str, bytes], Obj] = {}
        self._with_regex: set[tuple[str, bytes]] = set()
        self._canaries = Canaries(plan)
        self.settings = HostSettings(plan)

    async def fill(self, ingresses: Sequence[Obj]) -> Contexts:
        """ingresses: the oldest first."""
        plan = self._plan
        served = await self._read(with_aliases(ingresses))
        await self.settings.collect(served)
        contexts = await self._tls.choose([ingress for ingress, _ in served])
        for exact in (False, True):  # as an expression, an exact path must not take the place of a prefix
            for ingress, notes in served:
                for host, entry in paths_of(ingress):
                    if (entry['pathType'] == 'Exact') == exact:
                        await plan.pause()
                        self._add_path(ingress, notes, host, entry)
        for ingress, notes in sorted(served, key=lambda one: any(hosts_of(one[0]))):
            with plan.alone(ingress):
                await self._add_fallbacks(ingress, notes)
        for (_, host), check in self.settings.checks.items():  # the host's other paths must not fall to a wider host
            if host:
                unmatched = filters.refuse(404, 'no rule matches this host and path')
                self.hosts[host].add('prefix', b'/', _answering(check, unmatched))
        return contexts

    async def _read(self, ingresses: Sequence[Obj]) -> list[tuple[Obj, Annotations]]:
        """Read all annotations, and return the Ingresses that are no canaries.

        One whose annotation `canary` is invalid is closed. It comes last, so that it takes no path from a main Ingress.
        """
        plan = self._plan
        served = []
        mains = sorted((one for one in ingresses if not is_canary(one)), key=lambda one: is_canary(one) is None)
        own = Served(mains, {80, 443, self._port(80), self._port(443)}, self.hosts)
        for ingress in mains:
            await plan.pause()
            with plan.alone(ingress):
                notes = Annotations(plan, ingress, served=own)
                for text in closing_refusals(ingress):
                    plan.close(ingress, 'RefusedByNginx', f'{text}. {ALL_REFUSED}')
                served.append((ingress, notes))
                self._survey(ingress, notes)
                self._canaries.add_main(ingress)
        for ingress in filter(is_canary, ingresses):
            await plan.pause()
            with plan.alone(ingress):
                self._canaries.add(ingress)
        return served

    def _survey(self, ingress: Obj, notes: Annotations) -> None:
        namespace = namespace_of(ingress)
        paths = paths_of(ingress)
        hosts = hosts_of(ingress)
        self._with_regex |= {(namespace, host) for host, entry in paths if notes.is_regex(entry.get('path') or '/')}
        try:
            self._plan.shares.take(ingress, 'paths', max(len(paths), len(hosts)))
        except ValueError as e:
            self._plan.close(ingress, 'NotServed', f'{e}. {ALL_REFUSED}')

    def _is_closed(self, ingress: Obj, host: bytes) -> bool:
        cause = self.settings.closed_by.get((namespace_of(ingress), host), ingress)
        if cause is not ingress:
            text = f'an annotation of Ingress {key_of(cause)} closes the host {host.decode() or "*"}'
            self._plan.warn(ingress, 'NotServed', text)
        return uid_of(cause) in self._plan.closed

    def _add_path(self, ingress: Obj, notes: Annotations, host: bytes, entry: Obj) -> None:
        """Add a path to the table. A faulty path gets `CLOSED` or its outline, so no other rule takes its requests.

        Where nginx would make a plain path an expression, it is entered twice. Its own kind keeps all that it matched
        before (`/admin` for the prefix `/admin/`), and a pattern adds the other cases and endings without RE2.
        Source: kubernetes/ingress-nginx, docs/user-guide/ingress-path-matching.md.
        """
        plan = self._plan
        text = entry.get('path') or '/'
        kind = KINDS[entry['pathType']]
        path = percent_decoded(text)
        regex = notes.is_regex(text)
        expression = b'(?i)' + text.encode()
        special = regex and not SPECIAL.isdisjoint(text)
        key = (host, 'pattern', expression) if special and kind != 'exact' else (host, kind, path)
        owner = self._owners.setdefault(key, ingress)
        if owner is not ingress:
            plan.warn(ingress, 'Conflict', f'Ingress {key_of(owner)} already serves {host.decode()}{text[:200]}')
        rule = CLOSED
        pattern = covering_pattern(text.encode()) if special else None
        with plan.alone(ingress):
            try:
                if pattern:
                    pattern = pattern._replace(
                        matches=metered_matcher(plan.shares.regex(ingress, expression), whole=False)
                    )
                groups = plan.shares.regex(ingress, expression, capture=True) if special and notes.has_groups else None
                rule = self._rule(ingress, notes, host, entry, groups)
            except ValueError as e:
                plan.warn(ingress, 'InvalidPath', f'{text[:200]}: {e}. Its requests get 503')
        if not special or kind == 'exact':
            self.hosts[host].add(kind, path, rule)
        if regex or (kind != 'exact' and (namespace_of(ingress), host) in self._with_regex):
            self.hosts[host].add('pattern', pattern or any_case(path), rule)
        elif notes.foreign.may_have_patterns and not SPECIAL.isdisjoint(text):
            self.hosts[host].add('pattern', covering_pattern(text.encode()), CLOSED)

    async def _add_fallbacks(self, ingress: Obj, notes: Annotations) -> None:
        """Add the default backends, after all paths. For unknown hosts, that of an Ingress without hosts wins.

        One that another Ingress protects at its hosts gets no unknown hosts, since they lack that protection.
        """
        hosts = hosts_of(ingress)
        default = spec_of(ingress).get('defaultBackend')
        if default:
            for host in hosts if self.settings.is_protected_by_others(ingress, notes) else {*hosts, b''}:
                await self._plan.pause()
                self.hosts[host].add('prefix', b'/', self._rule(ingress, notes, host, {'backend': default}))
        for host in hosts:
            await self._plan.pause()
            if self.settings.closed_by.get((namespace_of(ingress), host)) is ingress:
                self.hosts[host].add('prefix', b'/', CLOSED)
            if notes.app_root:
                self.hosts[host].add('exact', b'/', _answering(notes.app_root))
            other = host[4:] if host.startswith(b'www.') else b'www.' + host
            if notes.www and host and other not in self.hosts:
                secure = filters.only(lambda request: request.tls, self._redirect('https', host))
                self.hosts[other].add('prefix', b'/', _answering(secure, self._redirect('http', host)))

    def _redirect(self, scheme: str, host: bytes = b'', target: filters.NewTarget | None = None) -> Filter:
        return filters.redirect(308, scheme, self._port(filters.USUAL_PORTS[scheme]), host.decode(), target)

    def _filters(self, ingress: Obj, notes: Annotations, host: bytes, path: str) -> list[Filter]:
        """The filters of a path. As in nginx, an ACME solver needs no log-in, and a certificate only with TLS."""
        of_host = self.settings.checks.get((namespace_of(ingress), host))
        checks = dict.fromkeys(filter(None, (of_host, notes.client_check)))
        if path.startswith(ACME) and SPECIAL.isdisjoint(path):
            return [*(check.only_with_tls() for check in checks), *notes.solver_filters]
        return [*checks, *notes.filters]

    def _rule(self, ingress: Obj, notes: Annotations, host: bytes, entry: Obj, groups: Any = None) -> RoutingRule:
        """Build the rule for `entry`, which is a path with its backend, or only a backend."""
        if self._is_closed(ingress, host):
            return CLOSED
        path = entry.get('path') or '/'
        chain = self._filters(ingress, notes, host, path)
        if notes.rewriting and 'pathType' in entry and notes.rewrites(path):
            chain.append(notes.rewriting)
        if notes.always_to_tls or (notes.to_tls and not self._tls.secure.isdisjoint(host_patterns(host, deep=False))):
            target = None if notes.keeps_slash else _without_last_slash
            chain.insert(0, filters.only(_wants_tls, self._redirect('https', target=target)))
        named = _variables(ingress, entry)
        try:
            backend = self._plan.backend(*service_of(ingress, entry['backend']))
        except Unusable as e:
            self._plan.warn(ingress, e.reason, str(e))
            backend = Backend()
            if not notes.fallback:
                chain.append(filters.refuse(503, 'the backend cannot be used; see the events of the Ingress'))
        if notes.fallback:
            backend = replace(backend, fallback=replace(notes.fallback, filters=_fallback_headers(named)))
        first = [filters.define(named, groups)] if notes.has_variables else []

        def finished(backend: Backend, balancing: Balancing, session: SessionCookie | None) -> Backend:
            backend = balancing.applied(replace(backend, wire=notes.wire(backend), filters=tuple(chain)), session)
            return replace(backend, filters=(*first, *backend.filters))

        session = notes.balancing.session(path)
        rule = RoutingRule((finished(backend, notes.balancing, session),), notes.limits)
        if found := self._canaries.find(ingress, host, entry):
            canary, backend = found
            rule.canary, session = canary.sessions(session, path)
            rule.backends += (finished(backend, canary.balancing, session),)
        return rule


def _variables(ingress: Obj, entry: Obj) -> dict[bytes, bytes]:
    """The values of nginx's variables for a rule."""
    service = entry['backend'].get('service') or {'name': '', 'port': {}}
    port = service['port'].get('number') or service['port'].get('name', '')
    values = namespace_of(ingress), name_of(ingress), service['name'], str(port), entry.get('path') or '/'
    return dict(zip(variables.OF_RULES, map(str.encode, values), strict=True))


def _fallback_headers(named: dict[bytes, bytes]) -> tuple[Filter, ...]:
    """The filters that tell the Service of the annotation `default-backend` whom it stands in for."""
    fields = [(b'x-' + name.replace(b'_', b'-'), value) for name, value in named.items() if name != b'location_path']
    return filters.edit_headers([(b'x-code', b'503'), *fields]), filters.expanded_header('X-Format', '$http_accept')


def _without_last_slash(request: Request) -> bytes:
    return request.target.removesuffix(b'/')


def _wants_tls(request: Request) -> bool:
    """Whether a request is to be redirected to TLS.

    An ACME challenge is not: it must work before there is a certificate.
    """
    return not request.tls and not request.path.startswith(ACME.encode())
