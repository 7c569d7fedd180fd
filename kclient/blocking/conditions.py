"""The conditions of `kubectl wait --for`."""

from collections.abc import Callable

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj, status_of


def parse_condition(text: str, *, single: bool = False) -> Callable[[Obj | None], bool]:
    """Parse a `--for` condition into a predicate, which gets the object or None if it is missing.

    single: as for kubectl, a JSONPath must not find several values, nor a list or an object to compare with a value.

    Raises CommandError.
    """
    form, _, rest = text.partition('=')
    match form.lower():
        case 'delete':
            return lambda obj: obj is None
        case 'create':
            return lambda obj: obj is not None
        case 'condition' if rest:
            name, equals, value = rest.partition('=')
            return lambda obj: obj is not None and _has(obj, name, value if equals else 'true')
        case 'jsonpath' if rest:
            end = max(rest.rfind('}' if '}' in rest else ']'), 0)  # a filter has equal signs of its own
            tail, equals, value = rest[end:].partition('=')
            if equals and not value.strip('\'"'):
                example = "--for=jsonpath='{.status.readyReplicas}'=3"
                raise CommandError(f'jsonpath wait has to have a value after equal sign, like {example}')
            path = rest[:end] + tail
            return lambda obj: obj is not None and _field(obj, path, value, single=single)
        case _:
            raise CommandError(f'unrecognized condition: "{text}"')


def _has(obj: Obj, name: str, value: str) -> bool:
    """Whether the object has the condition.

    One that was observed before the latest change of the spec does not count.
    """
    for condition in status_of(obj).get('conditions') or ():
        if str(condition.get('type')).lower() == name.lower():
            given = (condition.get('observedGeneration'), obj['status'].get('observedGeneration'))
            seen = next((number for number in given if type(number) is int), None)
            stale = seen is not None and seen < (obj['metadata'].get('generation') or 0)
            return not stale and str(condition.get('status')).lower() == value.lower()
    return False


def _field(obj: Obj, path: str, value: str, *, single: bool) -> bool:
    from kclient.blocking import jsonpath  # noqa: PLC0415 — most conditions have no path

    path = jsonpath.relaxed(path)
    found = jsonpath.find(path, obj)
    if single and len(found) > 1:
        raise CommandError('given jsonpath expression matches more than one value')
    if not value:
        return bool(found)
    if single and found and isinstance(found[0], dict | list):
        raise CommandError('jsonpath leads to a nested object or list which is not supported')
    return len(found) == 1 and jsonpath.render(f'{{{path}}}', obj) == value.strip('\'"')
