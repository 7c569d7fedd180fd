"""The filters that Ingress annotations and Gateway API routes are made of. Builders raise ValueError."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from kingress.routing import paths, variables
from kingress.routing.messages import (
    HOP_BY_HOP,
    TOKEN_PATTERN,
    VALUE,
    Filter,
    Header,
    Message,
    Request,
    Response,
    answer,
    fields_of,
    lines_of,
)
from kingress.routing.table import AUTHORITY

NewTarget = Callable[[Request], bytes]
USUAL_PORTS = {'http': 80, 'https': 443}
ORIGIN_BYTES_MAX = 300
"""The longest Origin header: enough for a scheme, the longest host name and a port."""


def header(name: str, value: str) -> Header:
    """A header from a manifest, checked so that it cannot add lines to a message or change its framing."""
    if not re.fullmatch(TOKEN_PATTERN, name.encode()) or not re.fullmatch(VALUE, value.encode()):
        raise ValueError(f'header {name!r} has an invalid character')
    if name.lower().encode() in HOP_BY_HOP:
        raise ValueError(f'header {name!r} belongs to the connection and cannot be set')
    return name.encode(), value.strip().encode()


def refuse(status: int, text: str) -> Filter:
    return lambda request: answer(status, text)


def edit_headers(
    put: Sequence[Header] = (), add: Sequence[Header] = (), remove: Iterable[str] = ()
) -> Callable[[Message], None]:
    dropped = {name.lower().encode() for name in remove} | {name.lower() for name, _ in put}
    host = next((value for name, value in put if name.lower() == b'host'), None)
    added = lines_of((name, value) for name, value in (*put, *add) if name.lower() != b'host')

    def edit(message: Message) -> None:
        if dropped:
            message.remove(dropped)
        message.headers += added
        if host and isinstance(message, Request):
            message.authority = host

    return edit


def replace_trusted(request: Request, fields: Sequence[Header]) -> None:
    """Set headers that a backend trusts. An empty value only removes the client's.

    The client's are removed in every spelling, since CGI does not tell `-` from `_`.
    """
    names = {name.lower().replace(b'_', b'-') for name, _ in fields}
    request.remove({name for name, _ in fields_of(request.headers) if name.replace(b'_', b'-') in names})
    request.headers += lines_of(field for field in fields if field[1])


def on_response(edit: Callable[[Response], None]) -> Filter:
    def register(request: Request) -> None:
        request.after += (edit,)

    return register


def full_path(path: str) -> NewTarget:
    new = b'/' + paths.url(path).removeprefix(b'/')
    return lambda request: new + request.query


def other_prefix(replacement: str) -> NewTarget:
    new = paths.url(replacement).rstrip(b'/')

    def target(request: Request) -> bytes:
        rest = paths.without_segments(request.target, request.prefix.rstrip(b'/').count(b'/'))
        return b'/' + (new + rest).removeprefix(b'/')

    return target


def define(values: Mapping[bytes, bytes], groups: Any = None) -> Filter:
    """A filter that sets the nginx variables of a rule. groups: the expression that gives `$1` to `$9`."""

    def assign(request: Request) -> None:
        found = groups and groups.match(request.path)
        numbered = {b'%d' % n: text or b'' for n, text in enumerate(found.groups() if found else (), 1)}
        request.variables = {**values, **numbered}

    return assign


def substitution(text: str) -> Filter:
    """nginx's `rewrite`: the request's query follows the template's, and an absolute URL makes it a redirect."""
    whole = paths.url(text)
    variables.check_count(whole)
    absolute = whole.startswith((b'http://', b'https://', b'$scheme'))
    first, mark, second = whole.partition(b'?')
    path = variables.template(first, 'url' if absolute else 'path')
    query = variables.template(second, 'query')

    def target(request: Request) -> bytes:
        new = path(request) if absolute else b'/' + path(request).removeprefix(b'/')
        if not second:
            return new if mark else new + request.query
        return new + b'?' + query(request) + request.query.replace(b'?', b'&', 1)

    return _located(302, target) if absolute else rewrite(target)


def expanded_header(name: str, text: str) -> Filter:
    key, template = header(name, text)
    value = variables.template(template)

    def put(request: Request) -> Response | None:
        new = value(request)
        if key == b'Host' and not AUTHORITY.fullmatch(new):
            return answer(400, 'the Host header for the backend is invalid')
        edit_headers([(key, new)])(request)
        return None

    return put


def rewrite(target: NewTarget) -> Filter:
    def change(request: Request) -> Response | None:
        request.target = target(request)
        if b'..' in request.target.partition(b'?')[0].split(b'/'):  # `/static(.*)` → `/public/$1` with `/static../x`
            return answer(400, 'the rewritten path has a dot segment')
        return None

    return change


def redirect_to(status: int, location: str) -> Filter:
    return _located(status, variables.template(paths.url(location)))


def _located(status: int, location: NewTarget) -> Filter:
    return lambda request: answer(status, headers=[(b'location', location(request))])


def redirect(status: int, scheme: str, port: int, host: str = '', target: NewTarget | None = None) -> Filter:
    """A filter that redirects. The port defaults to that of a given scheme, and all else to the request's."""
    name = paths.url(host)
    if scheme:
        usual = USUAL_PORTS[scheme]
        port = port or usual

    def respond(request: Request) -> Response:
        origin = request.origin
        protocol = scheme or origin.scheme
        number = port or origin.port
        number = number if host and not origin.domain else origin.served(number)
        is_second_name = name and request.host.endswith(origin.domain) and not name.endswith(origin.domain)
        domain = origin.domain if is_second_name else b''
        start = f'{protocol}://'.encode()
        suffix = b'' if number == USUAL_PORTS[protocol] else b':%d' % number
        location = start + (name or request.host) + domain + suffix + (target(request) if target else request.target)
        return answer(status, headers=[(b'location', location)])

    return respond


def only(condition: Callable[[Request], bool], then: Filter) -> Filter:
    return lambda request: then(request) if condition(request) else None


def without_upgrade(request: Request) -> None:
    request.upgrade = b''


def _fits(parts: Sequence[bytes], origin: bytes) -> bool:
    """Whether an origin matches a pattern.

    parts: the text around wildcards, each of which matches at least one character.
    """
    end = len(parts[0])
    for part in parts[1:-1]:
        start = origin.find(part, end + 1)
        if start < 0:
            return False
        end = start + len(part)
    return origin.startswith(parts[0]) and origin.endswith(parts[-1], end + 1)


def _any_origin(origins: Sequence[str]) -> Callable[[bytes], bool]:
    exact = {one.encode() for one in origins}
    wild = [one.encode().split(b'*') for one in origins if '*' in one]
    return lambda origin: origin in exact or (len(origin) <= ORIGIN_BYTES_MAX and any(_fits(w, origin) for w in wild))


def cors(
    origins: Sequence[str], *, methods: str, headers: str, expose: str, credentials: bool, max_age_s: int
) -> Filter:
    """A CORS filter, which answers preflight requests. `*` echoes the request: browsers reject it with credentials."""
    allowed = _any_origin(origins)
    common = [header('access-control-expose-headers', expose)] if expose else []
    common += [header('access-control-allow-credentials', 'true')] if credentials else []
    preflight = {
        b'access-control-request-method': header('access-control-allow-methods', methods),
        b'access-control-request-headers': header('access-control-allow-headers', headers),
    }
    theirs = 'access-control-allow-origin', 'access-control-allow-credentials'

    def check(request: Request) -> Response | None:
        origin = request.header(b'origin')
        granted = [(b'access-control-allow-origin', origin), *common] if origin and allowed(origin) else []
        request.after += (edit_headers(granted, [(b'vary', b'Origin')], theirs),)
        if request.method != b'OPTIONS' or not origin or not request.header(b'access-control-request-method'):
            return None
        listed = [(k, request.header(asked) if v == b'*' else v) for asked, (k, v) in preflight.items()]
        listed.append((b'access-control-max-age', b'%d' % max_age_s))
        return answer(200, headers=[(k, v) for k, v in listed if v and granted])

    return check
