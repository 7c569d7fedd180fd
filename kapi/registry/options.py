"""Request options as data: what stands in the query (and, for DELETE, in the body), checked with upstream's texts.

Source: apimachinery/pkg/apis/meta/v1/validation, pkg/apis/meta/internalversion/validation.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from kapi.errors import BadRequest, InvalidObject
from kapi.registry.broken import forbidden, format_value, invalid, required, too_long
from kapi.registry.strategy import Invalid

Query = Mapping[str, Sequence[str]]
FieldValidation = Literal['Ignore', 'Warn', 'Strict']

FIELD_MANAGER_CHARS_MAX = 128
_INTEGER = re.compile(r'[+-]?[0-9]{1,64}')
_UNSIGNED = re.compile(r'[0-9]{1,64}')


def text(query: Query, name: str) -> str:
    values = query.get(name)
    return values[0] if values else ''


def query_flag(query: Query, name: str) -> bool:
    """A boolean query parameter. Only absence, `0` and `false` are false."""
    values = query.get(name)
    return bool(values) and values[0].lower() not in {'0', 'false'}  # type: ignore[index]


def query_number(query: Query, name: str) -> int | None:
    """A query parameter that is a 64-bit integer. Raises BadRequest."""
    value = text(query, name)
    if not value:
        return None
    if not _INTEGER.fullmatch(value):
        raise BadRequest(f'strconv.ParseInt: parsing "{value}": invalid syntax')
    found = int(value)
    if not -(2**63) <= found < 2**63:
        raise BadRequest(f'strconv.ParseInt: parsing "{value}": value out of range')
    return found


@dataclass(slots=True)
class WriteOptions:
    """The options of a create, update or patch."""

    dry_run: bool = False
    field_manager: str = ''
    field_validation: FieldValidation = 'Warn'
    force: bool | None = None
    patches: bool = False
    """Whether the request's verb is `patch`."""
    query: Query | None = None
    """The request's query. Webhooks and policies see only the options that the client sent."""


def write_options(query: Query, kind: str, user_agent: str, *, applies: bool = False) -> WriteOptions:
    """Parse a write's options. `kind` is CreateOptions, UpdateOptions or PatchOptions, and is named in the 422."""
    agent = user_agent.partition('/')[0][:FIELD_MANAGER_CHARS_MAX]
    if not query and not applies:
        return WriteOptions(field_manager=agent, patches=kind == 'PatchOptions')
    manager = text(query, 'fieldManager')
    broken: list[Invalid] = []
    if applies and not manager:
        broken.append(required('fieldManager', 'is required for apply patch'))
    if not applies and kind == 'PatchOptions' and 'force' in query:
        broken.append(forbidden('force', 'may not be specified for non-apply patch'))
    broken += (*manager_errors('fieldManager', manager), *_dry_run(query.get('dryRun', ())))
    validation = text(query, 'fieldValidation') or 'Warn'
    if validation not in {'Ignore', 'Warn', 'Strict'}:
        broken.append(_unsupported('fieldValidation', validation, ('', 'Ignore', 'Strict', 'Warn')))
    if broken:
        raise InvalidObject(kind, 'meta.k8s.io', '', broken)
    return WriteOptions(
        dry_run=bool(query.get('dryRun')),
        field_manager=manager or agent,
        field_validation=validation,  # type: ignore[arg-type]
        force=query_flag(query, 'force') if 'force' in query else None,
        patches=kind == 'PatchOptions',
        query=query,
    )


def manager_errors(field: str, name: str) -> Iterator[Invalid]:
    if len(name.encode()) > FIELD_MANAGER_CHARS_MAX:
        yield too_long(field, FIELD_MANAGER_CHARS_MAX)
    elif not name.isprintable():
        for i, char in enumerate(name):
            if not char.isprintable():
                yield invalid(field, name, f'invalid character U+{ord(char):04X} (at position {i})')


def admission_options(operation: str, options: WriteOptions | DeleteOptions) -> dict[str, Any]:
    """The options as admission sees them: a CreateOptions, UpdateOptions or DeleteOptions object."""
    found: dict[str, Any] = {'kind': f'{operation.capitalize()}Options', 'apiVersion': 'meta.k8s.io/v1'}
    if options.dry_run:
        found['dryRun'] = ['All']
    if isinstance(options, WriteOptions):
        found |= {key: text(options.query or {}, key) for key in ('fieldManager', 'fieldValidation')}
        return {k: v for k, v in found.items() if v}
    given = {'uid': options.uid, 'resourceVersion': options.resource_version}
    preconditions = {k: v for k, v in given.items() if v}
    if preconditions:
        found['preconditions'] = preconditions
    if options.grace_period_s is not None:
        found['gracePeriodSeconds'] = options.grace_period_s
    if options.orphans is not None:
        found['orphanDependents'] = options.orphans
    elif options.propagation:
        found['propagationPolicy'] = options.propagation
    return found


def _dry_run(values: Sequence[str]) -> Iterator[Invalid]:
    if any(value != 'All' for value in values):
        yield _unsupported('dryRun', f'[]string{{{", ".join(map(format_value, values))}}}', ('All',), quote=False)


def _unsupported(field: str, value: str, allowed: Sequence[str], *, quote: bool = True) -> Invalid:
    listed = ', '.join(f'"{a}"' for a in allowed)
    return Invalid(
        field,
        f'Unsupported value: {format_value(value) if quote else value}: supported values: {listed}',
        'FieldValueNotSupported',
    )


@dataclass(frozen=True, slots=True)
class DeleteOptions:
    grace_period_s: int | None = None
    propagation: str = ''
    """Background, Foreground, Orphan, or empty for the kind's default."""
    uid: str | None = None
    resource_version: str | None = None
    dry_run: bool = False
    orphans: bool | None = None
    """The deprecated `orphanDependents`, if the client has chosen the propagation by it."""
    unsafe: bool = False
    """Whether the object is to be removed only if it cannot be read from the store."""


UNSAFE_DELETE_OPTION = 'ignoreStoreReadErrorWithClusterBreakingPotential'
_DELETE_TYPES = {
    'gracePeriodSeconds': (int, 'int64'),
    'preconditions': (dict, 'v1.Preconditions'),
    'dryRun': (list, '[]string'),
    'orphanDependents': (bool, 'bool'),
    'propagationPolicy': (str, 'v1.DeletionPropagation'),
    UNSAFE_DELETE_OPTION: (bool, 'bool'),
}
_PRECONDITION_TYPES = {'uid': (str, 'types.UID'), 'resourceVersion': (str, 'string')}


def delete_options(query: Query, body: Mapping[str, Any] | None, *, knows_unsafe: bool = False) -> DeleteOptions:
    """Options of the body, or of the query when there is no body. Raises InvalidObject, BadRequest."""
    given = _delete_query(query) if body is None else body
    _check_types(given, _DELETE_TYPES, 'DeleteOptions.')
    conditions = given.get('preconditions') or {}
    _check_types(conditions, _PRECONDITION_TYPES, 'Preconditions.preconditions.')
    policy, orphan, grace = map(given.get, ('propagationPolicy', 'orphanDependents', 'gracePeriodSeconds'))
    broken = []
    if policy is not None and orphan is not None:
        broken.append(
            invalid('propagationPolicy', policy, 'orphanDependents and deletionPropagation cannot be both set')
        )
    if policy not in {None, 'Background', 'Foreground', 'Orphan'}:
        broken.append(_unsupported('propagationPolicy', str(policy), ('Foreground', 'Background', 'Orphan', 'nil')))
    unsafe = knows_unsafe and bool(given.get(UNSAFE_DELETE_OPTION))
    if unsafe:
        others = {'propagationPolicy': policy, 'orphanDependents': orphan, 'gracePeriodSeconds': grace}
        clashing = [key for key, value in (others | {'preconditions': conditions or None}).items() if value is not None]
        broken += [invalid(UNSAFE_DELETE_OPTION, unsafe, f'cannot be set together with .{key}') for key in clashing]
    broken = [*broken, *_dry_run(given.get('dryRun') or ())]
    if broken:
        raise InvalidObject('DeleteOptions', 'meta.k8s.io', '', broken)
    if orphan is not None:
        policy = 'Orphan' if orphan else 'Background'
    return DeleteOptions(
        grace_period_s=1 if grace is not None and grace < 0 else grace,
        propagation=policy or '',
        uid=conditions.get('uid'),
        resource_version=conditions.get('resourceVersion'),
        dry_run=bool(given.get('dryRun')),
        orphans=orphan,
        unsafe=unsafe,
    )


def _delete_query(query: Query) -> Mapping[str, Any]:
    return {
        'propagationPolicy': text(query, 'propagationPolicy') if 'propagationPolicy' in query else None,
        'gracePeriodSeconds': query_number(query, 'gracePeriodSeconds'),
        'orphanDependents': query_flag(query, 'orphanDependents') if 'orphanDependents' in query else None,
        UNSAFE_DELETE_OPTION: query_flag(query, UNSAFE_DELETE_OPTION),
        'dryRun': list(query.get('dryRun', ())),
        'preconditions': {key: text(query, key) for key in _PRECONDITION_TYPES if key in query},
    }


def _check_types(given: Mapping[str, Any], types: Mapping[str, tuple[type, str]], where: str) -> None:
    for key, value in given.items():
        if key in types and value is not None and type(value) is not types[key][0]:
            raise BadRequest(cannot_unmarshal(value, f'struct field {where}{key} of type {types[key][1]}'))


def cannot_unmarshal(value: Any, target: str) -> str:
    """Go's words for a JSON value of the wrong type."""
    found = {dict: 'object', list: 'array', str: 'string', bool: 'bool'}.get(type(value), 'number')
    return f'json: cannot unmarshal {found} into Go {target}'


@dataclass(frozen=True, slots=True)
class ListOptions:
    """The options of a list, watch or deletecollection."""

    label_selector: str = ''
    field_selector: str = ''
    resource_version: str = ''
    match: str = ''
    limit: int = 0
    continue_: str = ''
    watch: bool = False
    bookmarks: bool = False
    initial_events: bool | None = None
    timeout_s: int | None = None
    hides_built_ins: bool = False
    only_terminating: bool = False
    """Whether objects without a deletionTimestamp are left out (`kapi.server.handlers.kubectl`)."""

    @property
    def version(self) -> int:
        return int(self.resource_version or 0)


def list_options(query: Query, *, hides_built_ins: bool = False, has_watch_list: bool = True) -> ListOptions:
    """Parse a list's options. Raises InvalidObject for invalid combinations, and BadRequest for malformed numbers."""
    options = ListOptions(
        hides_built_ins=hides_built_ins,
        label_selector=text(query, 'labelSelector'),
        field_selector=text(query, 'fieldSelector'),
        resource_version=text(query, 'resourceVersion'),
        match=text(query, 'resourceVersionMatch'),
        limit=max(query_number(query, 'limit') or 0, 0),
        continue_=text(query, 'continue'),
        watch=query_flag(query, 'watch'),
        bookmarks=query_flag(query, 'allowWatchBookmarks'),
        initial_events=query_flag(query, 'sendInitialEvents') if 'sendInitialEvents' in query else None,
        timeout_s=query_number(query, 'timeoutSeconds'),
    )
    broken = list(_list_rules(options, has_watch_list=has_watch_list))
    if broken:
        raise InvalidObject('ListOptions', 'meta.k8s.io', '', broken)
    return options


def _list_rules(o: ListOptions, *, has_watch_list: bool) -> Iterator[Invalid]:
    given = o.resource_version
    if given and (not _UNSIGNED.fullmatch(given) or o.version >= 2**64):
        why = 'value out of range' if _UNSIGNED.fullmatch(given) else 'invalid syntax'
        wrong = invalid('resourceVersion', given, f'strconv.ParseUint: parsing "{given}": {why}')
        if not o.watch:
            raise BadRequest(f'invalid resource version: resourceVersion: {wrong.message}')
        yield wrong
        return
    if o.watch:
        yield from _watch_rules(o, has_watch_list=has_watch_list)
        return
    if o.initial_events is not None:
        yield forbidden('sendInitialEvents', 'sendInitialEvents is forbidden for list')
    if not o.match:
        return
    if not o.resource_version:
        yield forbidden('resourceVersionMatch', 'resourceVersionMatch is forbidden unless resourceVersion is provided')
    if o.continue_:
        yield forbidden('resourceVersionMatch', 'resourceVersionMatch is forbidden when continue is provided')
    if o.match not in {'Exact', 'NotOlderThan'}:
        yield _unsupported('resourceVersionMatch', o.match, ('Exact', 'NotOlderThan', ''))
    elif o.match == 'Exact' and o.resource_version == '0':
        yield forbidden('resourceVersionMatch', 'resourceVersionMatch "exact" is forbidden for resourceVersion "0"')


def _watch_rules(o: ListOptions, *, has_watch_list: bool) -> Iterator[Invalid]:
    field = 'resourceVersionMatch'
    if o.initial_events is not None and o.match != 'NotOlderThan':
        yield forbidden(field, 'sendInitialEvents requires setting resourceVersionMatch to NotOlderThan')
    if o.initial_events is not None and not has_watch_list:
        why = 'sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled'
        yield forbidden('sendInitialEvents', why)
    if not o.match:
        return
    if o.initial_events is None:
        yield forbidden(field, 'resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided')
    if o.match != 'NotOlderThan':
        yield _unsupported(field, o.match, ('NotOlderThan',))
    if o.continue_:
        yield forbidden(field, 'resourceVersionMatch is forbidden when continue is provided')
