"""Which objects a list or watch is about: label and field selectors compiled into one test on a cache entry."""

from collections.abc import Mapping
from dataclasses import dataclass

from kapi import addons
from kapi.errors import BadRequest
from kapi.registry.conversion import Conversion
from kapi.registry.kind import Kind, TextOf
from kapi.registry.options import ListOptions
from kapi.storage.entries import CacheEntry
from kapi.storage.resource import NODE_NAME
from kapi.storage.watchers import EntryPredicate, WatchFilter
from kcore.meta.selectors import FieldSelector, LabelSelector, SelectorError, parse_field_selector, parse_label_selector

SELECTOR_CHARS_MAX = 32_768
"""Longer selector texts are refused before they are parsed."""


@dataclass(frozen=True, slots=True)
class Selection:
    labels: LabelSelector
    fields: FieldSelector
    name: str | None
    """The one name that can match, when the field selector says so."""
    filter: WatchFilter | None
    """The test for a cache entry; None matches everything."""
    asks: bool = False
    """Whether entries must be converted before `matches` can test them."""

    @property
    def matches(self) -> EntryPredicate | None:
        return None if self.filter is None else self.filter.matches


def compile_selection(kind: Kind, options: ListOptions) -> Selection:
    """Compile the selectors of a request. Raises BadRequest for bad syntax or a field that cannot be selected."""
    size = len(options.label_selector) + len(options.field_selector)
    if size > SELECTOR_CHARS_MAX:
        raise BadRequest(f'the selectors are too long: {size} characters, the limit is {SELECTOR_CHARS_MAX}')
    try:
        labels = parse_label_selector(options.label_selector)
        fields = parse_field_selector(options.field_selector)
    except SelectorError as e:
        raise BadRequest(str(e)) from None
    paths = _paths(kind)
    for requirement in fields.requirements:
        if requirement.field not in paths:
            raise BadRequest(_unsupported(kind, requirement.field))
    only = None
    matches = _seen(kind.conversion, _matches(labels, fields, paths))
    if options.hides_built_ins:
        matches = _without_built_ins(matches)
    if options.only_terminating:
        matches = _only_terminating(matches)
    if matches:
        narrowing = options.hides_built_ins, options.only_terminating
        identity = id(kind), options.label_selector, options.field_selector, narrowing
        only = WatchFilter(identity, matches, *_required(kind, fields, paths))
    # A webhook may change labels as well as fields.
    custom = not labels.empty or any(r.field in kind.selectable for r in fields.requirements)
    asks = kind.conversion is not None and not kind.conversion.simple and custom
    return Selection(labels, fields, fields.exact('metadata.name'), only, asks)


def _required(kind: Kind, fields: FieldSelector, paths: Mapping[str, str | TextOf]) -> tuple[str | TextOf | None, str]:
    """The most selective field that the field selector requires to equal one value, and that value."""
    required = {
        paths[r.field]: r.value
        for r in fields.requirements
        if r.op == '=' and (kind.conversion is None or r.field not in kind.selectable)
    }
    for path in (NODE_NAME, 'metadata.name', *required):
        if path in required:
            return path, required[path]
    return None, ''


def _paths(kind: Kind) -> dict[str, str | TextOf]:
    """The path or function behind each field selector label of a kind.

    A cluster-scoped kind with labels of its own cannot select `metadata.namespace`.
    """
    found: dict[str, str | TextOf] = {'metadata.name': 'metadata.name', **kind.selectable}
    if kind.resource.namespaced or not _own_labels(kind):
        found['metadata.namespace'] = 'metadata.namespace'
    return found


def _own_labels(kind: Kind) -> bool:
    return bool(kind.selectable or kind.edition)


def _unsupported(kind: Kind, field: str) -> str:
    if kind.resource.qualified == 'jobs.batch':
        return f'field label "{field}" not supported for Job'
    if _own_labels(kind):
        return f'field label not supported: {field}'
    return f'"{field}" is not a known field selector: only "metadata.name", "metadata.namespace"'


def _seen(conversion: Conversion | None, matches: EntryPredicate | None) -> EntryPredicate | None:
    """Wrap `matches` so that it tests an entry after its conversion to the requested version."""
    if conversion is None or matches is None:
        return matches
    seen = conversion.seen
    return lambda entry: matches(seen(entry) or entry)


def _without_built_ins(matches: EntryPredicate | None) -> EntryPredicate:
    return lambda entry: (matches is None or matches(entry)) and not addons.is_untouched(entry.glance())


def _only_terminating(matches: EntryPredicate | None) -> EntryPredicate:
    return lambda entry: (matches is None or matches(entry)) and 'deletionTimestamp' in entry.glance()['metadata']


def _matches(labels: LabelSelector, fields: FieldSelector, paths: Mapping[str, str | TextOf]) -> EntryPredicate | None:
    if labels.empty and fields.empty:
        return None
    any_labels = labels.empty
    wanted = [(paths[r.field], r.value, r.op == '=') for r in fields.requirements]

    def matches(entry: CacheEntry) -> bool:
        for path, value, equal in wanted:
            if (entry.field(path) == value) != equal:
                return False
        return any_labels or labels.matches(entry.labels)

    return matches
