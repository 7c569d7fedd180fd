"""What a URL and a method ask for: verb, group, version, resource, namespace, name, subresource. Pure.

Source: apiserver pkg/endpoints/request/requestinfo.go.
"""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import parse_qs, unquote

from kcore.contracts import catchup
from kcore.meta.names import path_segment
from kcore.meta.selectors import SelectorError, parse_field_selector, parse_label_selector

_VERBS = {'GET': 'get', 'HEAD': 'get', 'POST': 'create', 'PUT': 'update', 'PATCH': 'patch', 'DELETE': 'delete'}
_NAMESPACE_SUBRESOURCES = frozenset({'status', 'finalize'})
_INTEGER = re.compile(r'[+-]?[0-9]+')
LOG_TAIL = '/loki/api/v1/tail'
LONG_SUBRESOURCES = frozenset({'exec', 'attach', 'portforward', 'proxy', 'log'})
LONG_PATHS = frozenset({'/debug/store/watch', LOG_TAIL, catchup.CAUGHT_UP_PATH})
QUERY_FIELDS_MAX = 1_000
"""The most query parameters of one request; more get 400."""
KNOWN_TARGETS_MAX = 4_096
"""How many parsed request targets are cached."""
KNOWN_TARGET_CHARS_MAX = 512
"""The length of the longest request target that is cached."""


class RequestInfo(NamedTuple):
    path: str
    verb: str
    """The API verb, such as get or list; empty if the method has none. Without a resource, the method in lower case."""
    query: Mapping[str, Sequence[str]]
    is_resource: bool = False
    group: str = ''
    version: str = ''
    namespace: str = ''
    plural: str = ''
    name: str = ''
    subresource: str = ''
    rest: str = ''
    """The part of the path after the subresource, as in a proxy URL."""
    long_running: bool = False
    selected_name: str = ''
    """The name in the field selector `metadata.name=x` of a list or watch. It is authorized like a name in the path."""
    field_selector: str = ''
    label_selector: str = ''
    """The selectors that authorizers see: those of a list, watch or deletecollection."""


def of(method: str, target: str) -> RequestInfo:
    """Parse a request's method and target. Raises ValueError for a `#` and for too many parameters."""
    return _remembered(method, target) if len(target) <= KNOWN_TARGET_CHARS_MAX else _of(method, target)


def _of(method: str, target: str) -> RequestInfo:
    return parse(method, *parse_target(target))


_remembered = lru_cache(KNOWN_TARGETS_MAX)(_of)


def parse_target(target: str) -> tuple[str, dict[str, list[str]]]:
    """Split a request target into its decoded path and its query. Raises ValueError as `of` does."""
    if '#' in target:  # what follows would be authorized, but a proxied request would lack it
        raise ValueError('the request target has a "#", which must be written as %23')
    path, _, query = target.partition('?')
    if '://' in path and not path.startswith('/'):  # as to a proxy
        path = '/' + path.partition('://')[2].partition('/')[2]
    if '%' in path:
        path = unquote(path)
    if not query:
        return path, {}
    count = query.count('&') + 1
    if count > QUERY_FIELDS_MAX:
        raise ValueError(f'too many query parameters: {count}, the limit is {QUERY_FIELDS_MAX}')
    return path, parse_qs(query, keep_blank_values=True)


def parse(method: str, path: str, query: Mapping[str, Sequence[str]]) -> RequestInfo:
    parts = path.strip('/').split('/')
    if parts[0] == 'api' and len(parts) > 2:
        group = ''
        version = parts[1]
        rest = parts[2:]
    elif parts[0] == 'apis' and len(parts) > 3:
        group = parts[1]
        version = parts[2]
        rest = parts[3:]
    else:
        return RequestInfo(path, method.lower(), query, long_running=path in LONG_PATHS)
    # These deprecated prefixes are the verb, whatever the method is.
    verb_in_path = rest[0] in {'watch', 'proxy'} and len(rest) > 1
    verb = rest.pop(0) if verb_in_path else _VERBS.get(method, '')
    namespace = ''
    if rest[0] == 'namespaces' and len(rest) > 2 and rest[2] not in _NAMESPACE_SUBRESOURCES:
        namespace = rest[1]
        rest = rest[2:]
    plural = rest[0]
    name = rest[1] if len(rest) > 1 else ''
    subresource = rest[2] if len(rest) > 2 and verb != 'proxy' else ''
    if verb == 'get' and not name:
        verb = 'list' if _first(query, 'watch', '0').lower() in {'0', 'false'} else 'watch'
    elif verb == 'delete' and not name:
        verb = 'deletecollection'
    if plural == 'namespaces' and not group and not namespace:
        namespace = name
    long_running = verb == 'watch' or subresource in LONG_SUBRESOURCES
    info = RequestInfo(
        path, verb, query, True, group, version, namespace, plural, name, subresource, '/'.join(rest[3:]), long_running
    )
    if not query or verb_in_path or verb not in {'list', 'watch', 'deletecollection'}:
        return info
    return info._replace(
        selected_name='' if verb == 'deletecollection' else _selected_name(query),
        field_selector=_first(query, 'fieldSelector'),
        label_selector=_first(query, 'labelSelector'),
    )


def _first(query: Mapping[str, Sequence[str]], parameter: str, default: str = '') -> str:
    values = query.get(parameter)
    return values[0] if values else default


def _selected_name(query: Mapping[str, Sequence[str]]) -> str:
    """The one name that a list selects. As upstream, there is none if any of the list's options is malformed."""
    selector = _first(query, 'fieldSelector')
    if 'metadata.name' not in selector:
        return ''
    try:
        parse_label_selector(_first(query, 'labelSelector'))
        requirements = parse_field_selector(selector).requirements
    except SelectorError:
        return ''
    name = min((r.value for r in requirements if (r.field, r.op) == ('metadata.name', '=')), default='')
    has_numbers = all(_INTEGER.fullmatch(_first(query, option, '0')) for option in ('limit', 'timeoutSeconds'))
    return name if has_numbers and not path_segment(name) else ''
