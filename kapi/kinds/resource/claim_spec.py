"""The spec that a ResourceClaim and a ResourceClaimTemplate have."""

from collections.abc import Collection

from kapi.kinds.base import fill_empty
from kapi.kinds.field import Field
from kapi.kinds.resource.rules import (
    check_configuration,
    check_qualified,
    check_selectors,
    distinct,
    effects,
    items,
)
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj, get_path

_ONE_FORM = 'exactly one of `exactly` or `firstAvailable` is required'
_NO_REQUEST = "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"


def default_spec(spec: Obj | None) -> None:
    for request in get_path(spec or {}, 'devices.requests') or ():
        for choice in (request.get('exactly'), *(request.get('firstAvailable') or ())):
            if choice is not None:
                fill_empty(choice, allocationMode='ExactCount')
                if choice['allocationMode'] == 'ExactCount':
                    fill_empty(choice, count=1)
                default_tolerations(choice)


def default_tolerations(holder: Obj) -> None:
    for toleration in holder.get('tolerations') or ():
        fill_empty(toleration, operator='Equal')


def request_names(spec: Field) -> set[str]:
    """The names by which other fields may refer to requests: `request` and `request/subrequest`."""
    requests = list(spec['devices']['requests'])
    below = (f'{one["name"].text}/{sub["name"].text}' for one in requests for sub in one['firstAvailable'])
    return {*(one['name'].text for one in requests), *below}


def check_spec(spec: Field) -> None:
    devices = spec['devices']
    known = request_names(spec)
    for request in distinct(items(devices['requests'], 32), 'name'):
        _request(request)
    for constraint in items(devices['constraints'], 32):
        check_references(constraint['requests'], known)
        attributes = constraint.present('matchAttribute', 'distinctAttribute')
        if attributes:
            check_qualified(attributes[0], fully=True)
        elif spec.gates.is_enabled('DRAConsumableCapacity'):
            constraint.required(
                'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set'
            )
        else:
            constraint['matchAttribute'].required()
    for configuration in items(devices['config'], 32):
        check_references(configuration['requests'], known)
        check_configuration(configuration)


def check_references(references: Field, known: Collection[str]) -> None:
    for reference in distinct(items(references, 32)):
        check_reference(reference, known)


def check_reference(reference: Field, known: Collection[str]) -> None:
    parts = reference.text.split('/')
    for part in parts if len(parts) <= 2 else ():
        reference.holding(part).matches(names.dns_label)
    if len(parts) > 2 or reference.text not in known:
        reference.invalid(_NO_REQUEST)


def _request(request: Field) -> None:
    request['name'].matches(names.dns_label)
    exactly = request['exactly']
    choices = request['firstAvailable']
    if exactly.given and choices:
        request.wrong(f'null: {_ONE_FORM}, but multiple fields are set')
        if request.gates.is_enabled(ungated.DECLARATIVE_DEVICE_ERRORS):
            return
    elif not exactly.given and not choices:
        request.required(_ONE_FORM)
    for choice in distinct(items(choices, 8), 'name'):
        choice['name'].matches(names.dns_label)
        _choice(choice)
    if exactly.given:
        _choice(exactly)


def _choice(choice: Field) -> None:
    choice['deviceClassName'].name()
    check_selectors(choice['selectors'])
    choice['allocationMode'].exactly('All', 'ExactCount')
    if choice.get('allocationMode') == 'ExactCount':
        choice['count'].positive()
    elif choice.get('allocationMode') == 'All' and choice['count']:
        choice['count'].invalid("must not be specified when allocationMode is 'All'")
    for toleration in choice['tolerations']:
        toleration['key'].optional(names.label_key)
        toleration['operator'].choice('Equal', 'Exists')
        if toleration.get('operator') == 'Equal':
            toleration['value'].matches(names.label_value)
        elif toleration.get('operator') == 'Exists' and toleration['value']:
            toleration['value'].invalid('must be empty for operator `Exists`')
        toleration['effect'].one_of(*effects(toleration))
