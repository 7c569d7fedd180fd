"""Checks that several kinds of the group share: names, lists, selectors, configurations and taints."""

import re
from collections.abc import Callable, Hashable, Sequence
from typing import Any

import orjson

from kapi.kinds.core.storage_sources import check_driver_name
from kapi.kinds.field import Field
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj

TEXT_BYTES_MAX = 10 * 1024
"""The most bytes of a CEL expression, a driver's parameters or a device's status data."""
_IDENTIFIER = re.compile('[A-Za-z_][A-Za-z0-9_]*')
_NO_IDENTIFIER = names.regex_error(
    "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric "
    "characters or '_'",
    _IDENTIFIER.pattern,
    'my_name',
    'MY_NAME',
    'MyName',
)


def items(field: Field, limit: int) -> Sequence[Field]:
    """The items of a list. One that is too long is reported, and its items are not checked."""
    field.max_items(limit)
    return list(field) if len(field) <= limit else ()


def distinct(listed: Sequence[Field], key: str = '', identity: Callable[[Field], Any] | None = None) -> Sequence[Field]:
    """Report the items that repeat an earlier one's value, child `key` or `identity`. Returns `listed`."""
    seen: set[Hashable] = set()
    for item in listed:
        if identity:
            value = identity(item)
        elif key:
            value = item[key].text
        else:
            value = item.value
        mark = orjson.dumps(value)
        if mark in seen:
            (item[key] if key and not item.gates.is_enabled(ungated.DECLARATIVE_DEVICE_ERRORS) else item).holding(
                value
            ).duplicate()
        seen.add(mark)
    return listed


def check_driver(name: Field) -> None:
    if not name and name.gates.is_enabled(ungated.DECLARATIVE_DEVICE_ERRORS):
        name.required()
    else:
        check_driver_name(name)


def check_pool(name: Field) -> None:
    if name.require():
        name.max_bytes(names.DNS_SUBDOMAIN_MAX)
        for part in name.text.split('/'):
            name.holding(part).matches(names.dns_subdomain)


def check_qualified(name: Field, *, fully: bool = False) -> None:
    """Validate the name of an attribute or a capacity. Like upstream, this accepts any name with two slashes."""
    parts = name.text.split('/')
    declarative = name.gates.is_enabled(ungated.DECLARATIVE_DEVICE_ERRORS)
    if not name and not declarative:
        name.required('name required')
        return
    empty = name.holding('').invalid if declarative else name.required
    if len(parts) == 2:
        if parts[0]:
            check_driver_name(name.holding(parts[0]))
        else:
            empty('the domain must not be empty')
    if len(parts) == 2 and not parts[1]:
        empty('the name must not be empty')
    elif len(parts) <= 2:
        identifier = name.holding(parts[-1])
        identifier.max_bytes(32)
        if not _IDENTIFIER.fullmatch(identifier.text):
            identifier.invalid(_NO_IDENTIFIER)
    if fully and len(parts) == 1:
        newer = 'a fully qualified name must be a domain and a name separated by a slash'
        name.invalid(newer if declarative else 'must include a domain')


def check_selectors(selectors: Field) -> None:
    """Compile the selectors. Those that are stored already may use what a new expression may not."""
    for selector in items(selectors, 32):
        expression = selector['cel']['expression']
        if not selector['cel'].given:
            selector['cel'].required()
        elif len(expression.text.encode()) > TEXT_BYTES_MAX:
            expression.too_long(TEXT_BYTES_MAX)
        else:
            from kapi.cel.devices import selector_problem  # noqa: PLC0415 — most clusters have no devices

            problem = selector_problem(expression.text, selector.gates, stored=not selectors.changed)
            if problem:
                (expression.forbidden if problem.kind == 'forbidden' else expression.invalid)(problem.detail)


def has_long_selectors(obj: Obj) -> bool:
    """Whether an object is large enough for the compilation of its selectors to hold up other requests."""
    return len(orjson.dumps(obj.get('spec'))) > TEXT_BYTES_MAX


def check_configuration(configuration: Field) -> None:
    opaque = configuration['opaque']
    if not opaque.given:
        opaque.required()
        return
    check_driver(opaque['driver'])
    check_json_object(opaque['parameters'])


def check_json_object(field: Field) -> None:
    if not field.given:
        field.required()
    elif len(orjson.dumps(field.value)) > TEXT_BYTES_MAX:
        field.too_long(TEXT_BYTES_MAX)
    elif not isinstance(field.value, dict):
        field.holding('<value omitted>').invalid('must be a valid JSON object')


def effects(field: Field) -> tuple[str, ...]:
    return 'NoExecute', 'NoSchedule', *(['None'] if field.gates.is_enabled(ungated.DEVICE_TAINT_WITHOUT_EFFECT) else ())


def check_taint(taint: Field) -> None:
    taint['key'].matches(names.label_key)
    taint['value'].optional(names.label_value)
    taint['effect'].choice(*effects(taint))


def check_binding_conditions(device: Field) -> None:
    """Validate the conditions that a device of a slice or of an allocation waits for."""
    ready = device['bindingConditions']
    failed = device['bindingFailureConditions']
    for conditions, others in ((ready, failed), (failed, ready)):
        for condition in distinct(items(conditions, 4)):
            condition.matches(names.label_key)
        if others and not conditions:
            conditions.wrong(f'null: {conditions.key} are required to use {others.key}')
    awaited = set(ready.value or ())
    for condition in failed:
        if condition.value in awaited:
            condition.invalid('bindingFailureConditions must not overlap with bindingConditions')
