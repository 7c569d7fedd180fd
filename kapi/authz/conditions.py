"""The match conditions of an authorization webhook: CEL expressions that choose the requests which it is asked about.

Source: apiserver pkg/authorization/cel.
"""

from collections.abc import Iterable

from kapi.authz.union import join_errors
from kcore.cel.compiler import check, instantiation_error
from kcore.cel.engine import Budget, OverBudget
from kcore.cel.lexer import CompileError
from kcore.cel.releases import libraries_of_release
from kcore.cel.types import BOOL, STRING, list_of, map_of, struct
from kcore.cel.values import EvalError
from kcore.features.gates import Gates
from kcore.meta.objects import Obj

RESOURCE_ATTRIBUTE_NAMES = ('namespace', 'verb', 'group', 'version', 'resource', 'subresource', 'name')
"""The text fields of a review's `resourceAttributes`. An AccessRequest has them under the same names."""
_TEXTS = list_of(STRING)
_REQUIREMENTS = list_of(struct('kubernetes.SelectorRequirement', key=STRING, operator=STRING, values=_TEXTS))
REQUEST = struct(
    'kubernetes.SubjectAccessReviewSpec',
    resourceAttributes=struct(
        'kubernetes.ResourceAttributes',
        fieldSelector=struct('kubernetes.FieldSelectorAttributes', rawSelector=STRING, requirements=_REQUIREMENTS),
        labelSelector=struct('kubernetes.LabelSelectorAttributes', rawSelector=STRING, requirements=_REQUIREMENTS),
        **dict.fromkeys(RESOURCE_ATTRIBUTE_NAMES, STRING),
    ),
    nonResourceAttributes=struct('kubernetes.NonResourceAttributes', path=STRING, verb=STRING),
    user=STRING,
    groups=_TEXTS,
    extra=map_of(STRING, _TEXTS),
    uid=STRING,
)


class ConditionError(Exception):
    """A condition could not be evaluated, and no other one is false."""

    def __init__(self, message: str, *, may_be_ignored: bool) -> None:
        """may_be_ignored: False if an earlier release may have asked the webhook; see `Budget.withdrawn`."""
        super().__init__(message)
        self.may_be_ignored = may_be_ignored


def problem_of(expression: str, gates: Gates) -> str | None:
    """Why an expression is no valid condition, if it is none."""
    try:
        tree = check(expression, {'request': REQUEST}, libraries_of_release(gates))
    except CompileError as e:
        return f'compilation failed: {e}'
    return instantiation_error(tree) if tree.type == BOOL else f'must evaluate to bool but got {tree.type}'


def all_hold(expressions: Iterable[str], spec: Obj, gates: Gates) -> bool:
    """Whether all conditions hold for the spec of a review. Raises ConditionError."""
    errors = []
    may_be_ignored = True
    for expression in expressions:
        budget = Budget(gates)
        try:
            if not budget.evaluate(expression, {'request': spec}):
                return False
        except (EvalError, OverBudget) as e:
            errors.append(f"cel evaluation error: expression '{expression}' resulted in error: {e}")
            if budget.withdrawn:
                errors[-1] += f' ({budget.withdrawn})'
                may_be_ignored = False
    if errors:
        raise ConditionError(join_errors(errors), may_be_ignored=may_be_ignored)
    return True
