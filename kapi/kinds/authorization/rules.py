"""What the three access reviews share. Source: pkg/apis/authorization/validation/validation.go."""

from collections.abc import Iterator

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.registry.broken import format_value
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj
from kcore.meta.selectors import SelectorError, parse_field_selector, parse_label_selector

_ONE_QUESTION = 'exactly one of nonResourceAttributes or resourceAttributes must be specified'


class AccessReviewStrategy(PlainStrategy):
    """Validates access reviews. With `own` a review is about the caller, and with `local` about its URL's namespace."""

    name_check = staticmethod(names.path_segment)

    def __init__(self, *, own: bool = False, local: bool = False) -> None:
        self._own = own
        self._local = local

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        metadata = obj['metadata']
        resource = spec['resourceAttributes']
        path = spec['nonResourceAttributes']
        if resource.given == path.given and self.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS):
            spec.wrong(f'{format_value(path.value)}: {_ONE_QUESTION}')
        elif resource.given and path.given:
            path.invalid('cannot be specified in combination with resourceAttributes')
        elif not resource.given and not path.given:
            resource.invalid(_ONE_QUESTION)
        if not self._own and not spec.filled('user', 'groups'):
            spec['user'].invalid('at least one of user or group must be specified')
        for selector in resource.present('fieldSelector', 'labelSelector'):
            _selector(selector)
        allowed = {'managedFields', 'namespace'} if self._local else {'managedFields'}
        if any(value is not None for key, value in metadata.value.items() if key not in allowed):
            metadata.invalid('must be empty except for namespace' if self._local else 'must be empty')
        if self._local and resource.given and resource['namespace'].text != metadata['namespace'].text:
            resource['namespace'].invalid('must match metadata.namespace')
        if self._local and path.given:
            path.invalid('disallowed on this kind of request')


def _selector(selector: Field) -> None:
    """Validate a review's selector. An unknown operator is allowed, because the asking server may be newer."""
    raw = selector['rawSelector']
    requirements = selector['requirements']
    if not raw:
        requirements.require(f'when {selector.path} is specified, requirements or rawSelector is required')
    elif requirements:
        raw.invalid('may not specified at the same time as requirements')
    for requirement in requirements:
        operator = requirement.get('operator')
        values = requirement['values']
        if operator in {'In', 'NotIn'}:
            values.require("must be specified when `operator` is 'In' or 'NotIn'")
        elif operator in {'Exists', 'DoesNotExist'} and values:
            values.forbidden("may not be specified when `operator` is 'Exists' or 'DoesNotExist'")
        if selector.key == 'fieldSelector':
            requirement['key'].require('must be specified')
        else:
            requirement['key'].matches(names.label_key)
            for value in values:
                value.matches(names.label_value)


def ignored_selectors(attributes: Obj) -> Iterator[str]:
    """Errors for the selectors of a review's `resourceAttributes` that are ignored."""
    for key, parse in (('fieldSelector', parse_field_selector), ('labelSelector', parse_label_selector)):
        selector = attributes.get(key) or {}
        understood = [is_understood(key, requirement) for requirement in selector.get('requirements') or ()]
        try:
            parse(selector.get('rawSelector') or '')
        except SelectorError:
            understood = [False]
        if not all(understood):
            ignored = 'partially ignored' if any(understood) else 'ignored'
            yield f'spec.resourceAttributes.{key} {ignored} due to parse error'


def is_understood(key: str, requirement: Obj) -> bool:
    if key == 'labelSelector':
        return requirement.get('operator') in {'In', 'NotIn', 'Exists', 'DoesNotExist'}
    return requirement.get('operator') in {'In', 'NotIn'} and len(requirement['values']) == 1
