"""The rules of an HTTPRoute or GRPCRoute as entries of a routing table.

An invalid rule or match answers 500 for all requests that it may mean, so that they reach no more open rule.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from os.path import commonprefix
from typing import NamedTuple
from urllib.parse import unquote_to_bytes

from kcore.meta.objects import Obj, get_path, spec_of
from kcore.meta.times import parse_duration
from kingress.plan.backends import BackendRefs
from kingress.plan.model import RoutingPlan
from kingress.routing import filters
from kingress.routing.messages import Filter, Message, Request
from kingress.routing.paths import percent_decoded
from kingress.routing.patterns import Matcher, PathPattern, covering_pattern, metered_matcher
from kingress.routing.table import Backend, Condition, PathKind, RoutingRule, RuleLimits

MATCHES_MAX = 128
"""Most matches in all rules of a route. Source: kubernetes-sigs/gateway-api, apis/v1/httproute_types.go."""


class Entry(NamedTuple):
    """One match of a route's rule, ready to be added to a routing table."""

    kind: PathKind
    path: bytes | PathPattern
    rank: tuple[int, ...]
    """The entry's precedence: among entries with the same path, the highest is tried first."""
    rule: RoutingRule


class Rules:
    """The rules of one route.

    An invalid rule, match or backend answers with an error, so no other rule gets its requests.
    """

    def __init__(self, plan: RoutingPlan, route: Obj, refs: BackendRefs) -> None:
        self._refs = refs
        self._plan = plan
        self._route = route
        self._grpc = route['kind'] == 'GRPCRoute'
        self.entries: list[Entry] = []
        self.invalid: dict[int, str] = {}
        """Why rules are invalid, by their index."""
        self.all_invalid = False
        self._invalid_rule = RoutingRule((self._failing('the rule is invalid'),))
        self._mistakes: list[object] = []
        """The errors found in the rule that is being built."""

    async def build(self) -> None:
        rules = spec_of(self._route).get('rules') or ()
        count = sum(len(rule.get('matches') or [{}]) for rule in rules)
        if count > MATCHES_MAX:
            self.refuse(f'the rules have {count} matches, the limit is {MATCHES_MAX}')
        for number, spec in enumerate(rules):
            built = self._invalid_rule
            needs_prefix = False
            with self._checking(number):
                if not self.all_invalid:
                    built = self._rule(spec)
                    needs_prefix = _replaces_prefix(spec)
            for match in spec.get('matches') or [{}]:
                await self._plan.pause()
                with self._checking(number):
                    self._add(match, built, needs_prefix=needs_prefix)
        self.all_invalid |= 0 < len(self.invalid) == len(rules)

    def for_hosts(self, count: int) -> list[Entry]:
        """The routing table entries of this route, for use under `count` host names.

        Past the limit on paths, one entry refuses all that starts like the route's paths.
        """
        try:
            self._plan.shares.take(self._route, 'paths', count * len(self.entries))
        except ValueError as e:
            self.refuse(f'{e}, counting each match for each listener and host')
            outlines = [PathPattern(p.lower(), len(p)) if isinstance(p, bytes) else p for _, p, _, _ in self.entries]
            start = commonprefix([one.start for one in outlines]) or b''  # noqa: RUF071 — a start is no whole segment
            whole = PathPattern(start, max(one.length for one in outlines))
            self.entries = [Entry('pattern', whole, (), self._invalid_rule)]
        return self.entries

    def refuse(self, why: str) -> None:
        self.invalid[-1] = why
        self.all_invalid = True

    @contextmanager
    def _checking(self, number: int) -> Iterator[None]:
        self._mistakes = []
        with self._plan.alone(self._route):
            try:
                yield
            except ValueError as e:
                self._mistakes.append(e)
        if self._mistakes:
            self.invalid[number] = f'rules[{number}]: {self._mistakes[0]}'

    def _add(self, match: Obj, built: RoutingRule, *, needs_prefix: bool) -> None:
        kind, path = self._grpc_path(match.get('method') or {}) if self._grpc else self._path(match.get('path') or {})
        groups = self._conditions(match)
        if needs_prefix and kind != 'prefix':
            self._mistakes.append('ReplacePrefixMatch needs a match of type PathPrefix')
        rule = replace(
            self._invalid_rule if self._mistakes else built,
            prefix=path if isinstance(path, bytes) else b'',
            conditions=tuple(condition for group in groups for condition in group),
        )
        self.entries.append(Entry(kind, path, tuple(map(len, groups)), rule))

    def _matcher(self, expression: str) -> Matcher | None:
        """Compile a regular expression; None if it is refused, in which case it could have meant any text."""
        try:
            return metered_matcher(self._plan.shares.regex(self._route, expression.encode()), whole=True)
        except ValueError as e:
            self._mistakes.append(e)
            return None

    def _whole(self, expression: str) -> tuple[PathKind, PathPattern]:
        return 'pattern', covering_pattern(expression.encode())._replace(matches=self._matcher(expression))

    def _path(self, match: Obj) -> tuple[PathKind, bytes | PathPattern]:
        kind = match.get('type')
        value = match.get('value', '/')
        if kind == 'RegularExpression':
            return self._whole(value)
        if not value.startswith('/'):
            self._mistakes.append(f'the path {value!r} must start with a slash')
        return 'exact' if kind == 'Exact' else 'prefix', percent_decoded(f'/{value}')

    def _grpc_path(self, match: Obj) -> tuple[PathKind, bytes | PathPattern]:
        service = match.get('service', '')
        method = match.get('method', '')
        if match.get('type') == 'RegularExpression':
            return self._whole(f'/(?:{service or "[^/]+"})/(?:{method or "[^/]+"})')
        return ('exact', f'/{service}/{method}'.encode()) if service and method else ('prefix', f'/{service}'.encode())

    def _conditions(self, match: Obj) -> tuple[list[Condition], ...]:
        """A match's conditions on method, headers and query, in order of precedence.

        Of equal names the first counts.
        """
        methods: list[Condition] = []
        if not self._grpc and 'method' in match:
            methods.append(self._comparison(lambda request, _: request.method, '', {'value': match['method']}))
        elif self._grpc and get_path(match, 'method.method'):
            last = {**match['method'], 'value': match['method']['method']}
            methods.append(self._comparison(lambda request, _: request.path.rpartition(b'/')[2], '', last))
        headers = {one['name'].lower(): one for one in reversed(match.get('headers', ()))}
        parameters = {one['name']: one for one in reversed(match.get('queryParams', ()))}
        return (
            methods,
            [self._comparison(_header, *one) for one in headers.items()],
            [self._comparison(_parameter, *one) for one in parameters.items()],
        )

    def _comparison(self, read: Callable[[Request, bytes], bytes | None], name: str, spec: Obj) -> Condition:
        key = name.encode()
        wanted = spec['value'].encode()
        if spec.get('type') != 'RegularExpression':
            return lambda request: read(request, key) == wanted
        fits = self._matcher(spec['value'])

        def matches(request: Request) -> bool:
            value = read(request, key)
            return value is not None and (not fits or bool(fits(value, request)))

        return matches

    def _failing(self, why: str, chain: Sequence[Filter] = ()) -> Backend:
        refusal = filters.refuse(503 if self._grpc else 500, f'{why}; see the {self._route["kind"]}')
        return Backend(filters=(*chain, refusal))

    def _rule(self, spec: Obj) -> RoutingRule:
        specs = spec.get('filters') or ()
        if {'RequestRedirect', 'URLRewrite'} <= {one['type'] for one in specs}:
            raise ValueError('RequestRedirect and URLRewrite exclude each other')
        common = [f for one in specs if one['type'] != 'RequestMirror' for f in self._filters(one)]
        backends = []
        for ref in spec.get('backendRefs') or ():
            chain = (*common, *(f for one in ref.get('filters') or () for f in self._filters(one)))
            found = self._refs.http(ref)
            backend = replace(found, filters=chain) if found else self._failing('the backend is invalid', chain)
            weight = ref.get('weight', 1)
            if weight:
                backends.append(replace(backend, weight=weight))
        mirrors = [_settings(one) for one in specs if one['type'] == 'RequestMirror']
        timeouts = (parse_duration(text).total_seconds() for text in (spec.get('timeouts') or {}).values())
        return RoutingRule(
            tuple(backends) or (self._failing('the rule has no backend', common),),
            RuleLimits(total_s=min(filter(None, timeouts), default=0)),
            mirrors=tuple((to, _share(one)) for one in mirrors if (to := self._refs.http(one['backendRef']))),
        )

    def _filters(self, spec: Obj) -> Iterator[Filter]:
        settings = _settings(spec)
        match spec['type']:
            case 'RequestHeaderModifier':
                yield _edit(settings)
            case 'ResponseHeaderModifier':
                yield filters.on_response(_edit(settings))
            case 'RequestRedirect':
                place = settings.get('scheme', ''), settings.get('port', 0), settings.get('hostname', '')
                yield filters.redirect(settings.get('statusCode', 302), *place, _target(settings))
            case 'URLRewrite':
                if 'hostname' in settings:
                    yield filters.edit_headers([filters.header('Host', settings['hostname'])])
                target = _target(settings)
                if target:
                    yield filters.rewrite(target)
            case 'CORS':
                yield filters.cors(
                    settings.get('allowOrigins', ()),
                    methods=', '.join(settings.get('allowMethods', ())),
                    headers=', '.join(settings.get('allowHeaders', ())),
                    expose=', '.join(settings.get('exposeHeaders', ())),
                    credentials=settings.get('allowCredentials', False),
                    max_age_s=settings.get('maxAge', 5),
                )
            case other:
                raise ValueError(f'the filter {other} is not supported here')


def _field(spec: Obj) -> str:
    """The member of a union that its `type` selects. Raises ValueError."""
    kind: str = spec['type']
    name = {'URLRewrite': 'urlRewrite', 'CORS': 'cors'}.get(kind, kind[0].lower() + kind[1:])
    if name not in spec:
        raise ValueError(f'type {kind} needs the field {name}')
    return name


def _settings(spec: Obj) -> Obj:
    return dict(spec[_field(spec)])


def _edit(settings: Obj) -> Callable[[Message], None]:
    put, add = ([filters.header(h['name'], h['value']) for h in settings.get(key, ())] for key in ('set', 'add'))
    return filters.edit_headers(put, add, settings.get('remove', ()))


def _target(settings: Obj) -> filters.NewTarget | None:
    path = settings.get('path')
    if not path:
        return None
    if _field(path) == 'replaceFullPath':
        return filters.full_path(path['replaceFullPath'])
    return filters.other_prefix(path['replacePrefixMatch'])


def _replaces_prefix(rule: Obj) -> bool:
    specs = (one for owner in (rule, *(rule.get('backendRefs') or ())) for one in owner.get('filters') or ())
    return any(get_path(_settings(one), 'path.type') == 'ReplacePrefixMatch' for one in specs)


def _share(mirror: Obj) -> float:
    numerator = mirror['fraction']['numerator'] if 'fraction' in mirror else mirror.get('percent', 100)
    return float(numerator / (get_path(mirror, 'fraction.denominator') or 100))


def _header(request: Request, name: bytes) -> bytes | None:
    values = [request.authority] if name == b'host' else request.values(name)
    request.spend(100 + len(request.headers) // 8 + 50 * len(values))
    return b','.join(values) if values else None


def _parameter(request: Request, name: bytes) -> bytes | None:
    request.spend(100 + 100 * request.target.count(b'&') + 10 * len(request.target))
    pairs = (pair.partition(b'=') for pair in request.query[1:].replace(b'+', b' ').split(b'&'))
    return next((unquote_to_bytes(value) for key, _, value in pairs if unquote_to_bytes(key) == name), None)
