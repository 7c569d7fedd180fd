"""The base strategy of built-in kinds.

It runs their checks, and tolerates errors that the stored object already has.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import orjson

from kapi.kinds.empties import refusable_empties
from kapi.kinds.field import BoundedRoot, Enough, Field, Root
from kapi.kinds.gates import drop_gated
from kapi.registry.strategy import FieldPath, Invalid, Strategy
from kcore.meta import names
from kcore.meta.objects import Obj
from kcore.meta.quantity import QuantityError


class BuiltinStrategy(Strategy):
    """The write strategy of a built-in kind.

    Subclasses override the `check` methods and `warn`, besides `default` and `prepare`.

    An object may have been stored before a rule or a default existed. An update is therefore refused only for errors
    that the stored object does not have, and a default that is filled in late is not a change.
    """

    name_check: names.NameCheck = staticmethod(names.dns_subdomain)
    rechecks_name = True
    """Whether an update that changes `generateName` has it checked as a create does."""
    rechecks_name_until = ''
    """The release rule from which `rechecks_name` no longer applies."""
    checks_prefix_until = ''
    """The release rule from which only the name is validated, and no longer `generateName`."""

    def adapt(self, new: Obj, old: Obj | None) -> list[str]:
        drop_gated(new, old, self.gates)
        return []

    def refusable_empties(self, sent: Obj) -> list[FieldPath]:
        return refusable_empties(sent)

    def check(self, obj: Field) -> None:
        """Validate the object, both on a create and on an update."""

    def check_create(self, obj: Field) -> None:
        """Validate the rules that apply only to a new object."""

    def check_update(self, obj: Field) -> None:
        """Validate an update against the stored object."""

    def check_status(self, status: Field) -> None:
        """Validate a write through /status."""

    def warn(self, obj: Field) -> None:
        """Report what is accepted but deprecated or probably a mistake."""

    def validate(self, new: Obj, old: Obj | None) -> Iterator[Invalid]:
        if old is None:
            return iter(self._run(new, None, (self.check_name, self.check, self.check_create)))
        return self.new_errors(new, old, self._recheck_name, self.check, self.check_update)

    def validate_status(self, new: Obj, old: Obj) -> Iterator[Invalid]:
        return self.new_errors(new, old, lambda obj: self.check_status(obj['status']))

    def warnings(self, new: Obj, old: Obj | None) -> Iterator[str]:
        for found in self._run(new, old, (self.warn,)):
            yield f'{found.field}: {found.message}' if found.field else found.message

    def found(self, new: Obj, old: Obj | None, *checks: Callable[[Field], None]) -> list[Invalid]:
        """The errors of a create, or the new errors of an update."""
        return self._run(new, None, checks) if old is None else list(self.new_errors(new, old, *checks))

    def errors(self, new: Obj, old: Obj, *checks: Callable[[Field], None]) -> list[Invalid]:
        """The errors of an update. The stored object is copied and defaulted only when there seem to be some."""
        return self._run(new, old, checks) and self._run(new, self._defaulted(old), checks)

    def new_errors(self, new: Obj, old: Obj, *checks: Callable[[Field], None]) -> Iterator[Invalid]:
        """The errors of an update, except those that the unchanged stored object would have too."""
        if self._run(new, old, checks):
            old = self._defaulted(old)
            stored = set(_errors(Root(old, old, self.gates), checks))
            found = _errors(BoundedRoot(new, old, self.gates, stored), checks)
            yield from (error for error in found if error not in stored)

    def _run(self, new: Obj, old: Obj | None, checks: Iterable[Callable[[Field], None]]) -> list[Invalid]:
        return _errors(BoundedRoot(new, old, self.gates), checks)

    def _defaulted(self, stored: Obj) -> Obj:
        obj: Obj = orjson.loads(orjson.dumps(stored))
        self.default(obj)
        return obj

    def _recheck_name(self, obj: Field) -> None:
        changed = obj.value['metadata'].get('generateName') != obj.old['metadata'].get('generateName')
        until = self.rechecks_name_until
        if changed and self.rechecks_name and not (until and self.gates.is_enabled(until)):
            self.check_name(obj)

    def check_name(self, obj: Field) -> None:
        check = type(self).name_check
        if self.checks_prefix_until and self.gates.is_enabled(self.checks_prefix_until):
            obj['metadata']['name'].optional(check)
        elif check is not names.path_segment:  # the registry checks that for every kind
            check_names(obj['metadata'], check)


class PlainStrategy(BuiltinStrategy):
    """A kind that has no `metadata.generation`."""

    generation = False


def _errors(root: Root, checks: Iterable[Callable[[Field], None]]) -> list[Invalid]:
    try:
        for check in checks:
            check(root)
    except QuantityError as error:  # the schema checks the syntax of a quantity, but not its length
        root.errors.append(Invalid('[]', f'Invalid value: {error}'))
    except Enough:
        pass
    return root.errors


def check_names(metadata: Field, check: names.NameCheck) -> None:
    if metadata.get('generateName'):
        metadata['generateName'].matches(names.generate_name(check))
    metadata['name'].optional(check)


def ensure_spec(obj: Obj) -> Obj:
    """The object's `spec`, which is created if it is missing so that defaults have a place."""
    found = obj.get('spec')
    if not isinstance(found, dict):
        found = obj['spec'] = {}
    return found


def put_defaults(target: Obj, **values: Any) -> None:
    """Set each absent or null field. Values must be scalars or fresh containers."""
    for key, value in values.items():
        if target.get(key) is None:
            target[key] = value


def fill_empty(target: Obj, **values: Any) -> None:
    """Set each field that is absent or zero. These are the fields that are not pointers upstream."""
    for key, value in values.items():
        if not target.get(key):
            target[key] = value
