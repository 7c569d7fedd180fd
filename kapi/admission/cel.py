"""CEL in admission: the expressions of one policy, or the match conditions of one webhook, on one request."""

import base64
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from kapi.admission.celauthz import Decisions
from kcore.cel.engine import Budget, OverBudget
from kcore.cel.lexer import CompileError
from kcore.cel.library.times import Duration, Timestamp
from kcore.cel.values import EvalError, OptionalValue, type_name
from kcore.effort import spend
from kcore.features.gates import Gates
from kcore.meta.objects import Obj

MESSAGE_CHARS_MAX = 5 * 1024
"""A longer result of a messageExpression is not used."""
_VALUE_EFFORT = 32


class CelError(Exception):
    """An expression failed; the text is for the client."""

    withdrawn = ''
    """See `Budget.withdrawn`."""

    def unless_ignored(self, *, may_fail: bool) -> str:
        """The text with which the error refuses a request; empty if a failurePolicy of Ignore (`may_fail`) drops it."""
        if not may_fail:
            return str(self)
        return self.withdrawn and f'{self} (failurePolicy Ignore does not cover this: {self.withdrawn})'


class Scope:
    """The variables and the cost budget that the expressions share. Its methods raise CelError and Undecided."""

    def __init__(
        self, names: Mapping[str, Any], decisions: Decisions, gates: Gates, variables: Iterable[Obj] = ()
    ) -> None:
        self._budget = Budget(gates)
        given = {'namespaceObject': None, **names, **decisions.names()}
        self._names = {**given, 'variables': _Variables(variables, given, self._budget)}

    def value(self, text: str) -> Any:
        """Evaluate an expression. The result is JSON that shares nothing with the inputs."""
        try:
            return _json(self._budget.evaluate(text, self._names))
        except CompileError as e:
            raise CelError(f'compilation failed: {e}') from None
        except (EvalError, OverBudget) as e:
            raise self._error(f"expression '{text}' resulted in error: {e}") from None

    def _error(self, message: str) -> CelError:
        error = CelError(message)
        error.withdrawn = self._budget.withdrawn
        return error

    def truth(self, text: str) -> bool:
        found = self.value(text)
        if not isinstance(found, bool):
            raise CelError(f"expression '{text}' must evaluate to bool")
        return found

    def holds(self, conditions: Iterable[Obj]) -> bool:
        """Whether all match conditions are true.

        A false condition takes precedence over one that fails with an error.
        """
        failures: list[str] = []
        for condition in conditions:
            try:
                if not self.truth(condition.get('expression') or ''):
                    return False
            except CelError as e:
                failures.append(str(e))
        if failures:
            raise self._error(failures[0] if len(failures) == 1 else f'[{", ".join(failures)}]')
        return True

    def message(self, rule: Obj) -> str:
        if rule.get('messageExpression'):
            try:
                found = self.value(rule['messageExpression'])
            except CelError:
                found = None
            text = found.strip() if isinstance(found, str) else ''
            if 0 < len(text) <= MESSAGE_CHARS_MAX and '\n' not in text:
                return text
        return (rule.get('message') or '').strip() or f'failed expression: {rule["expression"].strip()}'


class _Variables(Mapping[str, Any]):
    """The variables of a policy. Each is evaluated once, at its first use."""

    cel_type = 'map'

    def __init__(self, declared: Iterable[Obj], names: Mapping[str, Any], budget: Budget) -> None:
        self._texts: dict[str, str] = {v['name']: v['expression'] for v in declared}
        self._names = names
        self._budget = budget
        self._results: Obj = {}

    def __getitem__(self, name: str) -> Any:
        if name not in self._results:
            self._results[name] = EvalError(f'variable "{name}" refers to itself')
            try:
                self._results[name] = self._budget.evaluate(self._texts[name], {**self._names, 'variables': self})
            except EvalError as e:
                self._results[name] = EvalError(f'composited variable "{name}" fails to evaluate: {e}')
        result = self._results[name]
        if isinstance(result, EvalError):
            raise result
        return result

    def __contains__(self, name: object) -> bool:
        return name in self._texts

    def __iter__(self) -> Iterator[str]:
        return iter(self._texts)

    def __len__(self) -> int:
        return len(self._texts)


def _json(value: Any) -> Any:
    """A result as JSON. Its parts may be shared, so it can be far larger than its cost suggests."""
    spend(_VALUE_EFFORT + (len(value) if isinstance(value, str | bytes) else 0))
    match value:
        case None | bool() | str() | float():
            return value
        case int():
            return int(value)
        case list():
            return list(map(_json, value))
        case Mapping():
            return {str(key): _json(item) for key, item in value.items()}
        case OptionalValue():
            return _json(value.value)
        case bytes():
            return base64.b64encode(value).decode()
        case Timestamp() | Duration():
            return str(value)
    raise EvalError(f'a value of type {type_name(type(value))} is no JSON')
