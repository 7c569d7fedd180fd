"""`x-kubernetes-validations`: CEL rules, checked with their definition and evaluated on every write.

Source: apiextensions-apiserver pkg/apiserver/schema/cel/{compilation,validation}.go.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import orjson

from kapi.cel.checker import BOOL, DYN, OPTIONAL, STRING, Checker, Type
from kapi.cel.engine import Budget, OverBudget
from kapi.cel.lexer import CompileError
from kapi.cel.parser import parse
from kapi.cel.schemas import to_cel, type_of_schema
from kapi.cel.values import NONE, EvalError, Maybe, NoOverload
from kapi.crd.values import MISSING, correlated, element_key
from kapi.registry.strategy import Cause, Invalid
from kapi.schemas.structural import LIST_TYPE, Props
from kcore.meta.equality import equal

RULES_WORD = 'x-kubernetes-validations'
TOWARDS_RULES = frozenset({RULES_WORD, 'properties', 'additionalProperties', 'items'})
"""A schema without any of these has no rules in or below it."""
EXPRESSION_CHARS_MAX = 10_000
"""Longer rules are refused with the definition."""
MESSAGE_CHARS_MAX = 5 * 1024
"""A longer result of a messageExpression is not used."""


class RuleError(ValueError):
    """A rule that cannot be parsed."""


@dataclass(frozen=True, slots=True)
class Rule:
    source: str
    mentions_old: bool = False
    optional_old: bool = False
    message: str = ''
    message_expression: str = ''
    reason: str = ''
    field_path: str = ''

    @property
    def transition(self) -> bool:
        """Runs only when there is an old value."""
        return self.mentions_old and not self.optional_old

    @property
    def text(self) -> str:
        return self.message or f'failed rule: {self.source}'


@dataclass(slots=True)
class RuleNode:
    """The rules at one place of the schema and below it."""

    props: Props
    rules: tuple[Rule, ...] = ()
    fields: dict[str, RuleNode] = field(default_factory=dict)
    values: RuleNode | None = None
    items: RuleNode | None = None


def rule_mistakes(raw: dict[str, Any], props: Props, *, root: bool) -> Iterator[tuple[str, str]]:
    """(field of the rule, complaint) for each of its expressions that does not compile against the schema."""
    own = type_of_schema(props, root=root)
    names = {'self': own, 'oldSelf': Type(OPTIONAL, (own,)) if raw.get('optionalOldSelf') else own}
    for key, prefix, wanted in (('rule', '', BOOL), ('messageExpression', 'messageExpression ', STRING)):
        source = raw.get(key) or ''
        if len(source) > EXPRESSION_CHARS_MAX:
            yield key, f'{prefix}compilation failed: the expression is longer than {EXPRESSION_CHARS_MAX} characters'
        elif source:
            checked = Checker(source, names)
            if checked.mistakes:
                yield key, f'{prefix}compilation failed: ' + '\n'.join(checked.mistakes)
            elif checked.type not in {wanted, DYN}:
                yield key, f'{prefix or "cel expression "}must evaluate to a {wanted}'


def compile_rule(raw: dict[str, Any]) -> Rule:
    """Checks no types, so that a stored definition stays served when the checker gets stricter. Raises RuleError."""
    source = str(raw.get('rule') or '').strip()
    try:
        mentions_old = parse(source).mentions('oldSelf')
    except CompileError as e:
        raise RuleError(f'compilation failed: {e}') from None
    return Rule(
        source, mentions_old, bool(raw.get('optionalOldSelf')), (raw.get('message') or '').strip(),
        raw.get('messageExpression') or '', raw.get('reason') or '', raw.get('fieldPath') or '',
    )  # fmt: skip


def may_have_rules(props: Props) -> bool:
    """Searching a schema's text is ten times as fast as walking it."""
    return RULES_WORD.encode() in orjson.dumps(props)


def compile_tree(props: Props) -> RuleNode | None:
    """All rules of a schema; None when there are none. Raises RuleError."""
    return _compiled(props) if may_have_rules(props) else None


def _compiled(props: Props) -> RuleNode | None:
    if TOWARDS_RULES.isdisjoint(props):
        return None
    node = RuleNode(props, tuple(map(compile_rule, props.get(RULES_WORD) or ())))
    for key, below in (props.get('properties') or {}).items():
        if (compiled := _compiled(below)) is not None:
            node.fields[key] = compiled
    if isinstance(props.get('additionalProperties'), dict):
        node.values = _compiled(props['additionalProperties'])
    if isinstance(props.get('items'), dict):
        node.items = _compiled(props['items'])
    return node if node.rules or node.fields or node.values or node.items else None


class Evaluation:
    """The rules on one object, which share a cost budget."""

    def __init__(self) -> None:
        self._budget = Budget()
        self._stopped = False

    def run(self, node: RuleNode, new: Any, old: Any, at: str = '') -> Iterator[Invalid]:
        """Broken rules, outermost first. `old` is MISSING on create and where elements cannot be correlated."""
        if new is None or self._stopped:
            return
        unchanged = bool(node.rules) and equal(old, new)
        if rules := [rule for rule in node.rules if rule.mentions_old or not unchanged]:  # ratcheting
            given = to_cel(node.props, new)
            before = NONE if old is MISSING or old is None else Maybe(to_cel(node.props, old))
            for rule in rules:
                if not self._stopped and (before.present or not rule.transition):
                    names = {'self': given, 'oldSelf': before if rule.optional_old else before.value}
                    yield from self._one(rule, names, at, node.props.get('type') or 'object')
        if isinstance(new, dict):
            for key, item in new.items():
                below = node.fields.get(key) or node.values
                if below is not None:
                    previous = old.get(key, MISSING) if isinstance(old, dict) else MISSING
                    yield from self.run(below, item, previous, f'{at}.{key}' if at else key)
        elif isinstance(new, list) and node.items is not None:
            keyed = correlated(node.props, old)
            for i, item in enumerate(new):
                previous = keyed.get(element_key(node.props, item), MISSING)
                yield from self.run(node.items, item, previous, f'{at}[{i}]')

    def _one(self, rule: Rule, names: dict[str, Any], at: str, kind: str) -> Iterator[Invalid]:
        shown = rule.message or rule.source
        try:
            if self._budget.evaluate(rule.source, names) is not True:
                yield _refusal(rule, f'{at}{rule.field_path}'.lstrip('.') or '<nil>', kind, self._message(rule, names))
            return
        except OverBudget as e:
            self._stopped = True
            why = f"'{e}': no further validation rules will be run due to call cost exceeds limit for rule: {shown}"
            why = str(e) if self._budget.left < 0 else why
        except NoOverload as e:
            why = f"'{e}': call arguments did not match a supported operator, function or macro signature"
            why += f' for rule: {shown}'
        except (EvalError, CompileError) as e:
            why = f'{e} evaluating rule: {shown}'
        yield Invalid(at or '<nil>', f'Invalid value: "{kind}": {why}')

    def _message(self, rule: Rule, names: dict[str, Any]) -> str:
        """Falls back to the plain message, as upstream does. Raises OverBudget."""
        try:
            found = self._budget.evaluate(rule.message_expression or 'null', names)
        except (EvalError, CompileError):
            return rule.text
        text = found.strip() if isinstance(found, str) else ''
        return text if 0 < len(text) <= MESSAGE_CHARS_MAX and '\n' not in text else rule.text


def _refusal(rule: Rule, where: str, kind: str, text: str) -> Invalid:
    cause: Cause
    match rule.reason:
        case 'FieldValueForbidden':
            cause, message = 'FieldValueForbidden', f'Forbidden: {text}'
        case 'FieldValueRequired':
            cause, message = 'FieldValueRequired', f'Required value: {text}'
        case 'FieldValueDuplicate':
            cause, message = 'FieldValueDuplicate', f'Duplicate value: "{kind}"'
        case _:
            cause, message = 'FieldValueInvalid', f'Invalid value: "{kind}": {text}'
    return Invalid(where, message, cause)


def uncorrelatable(props: Props) -> bool:
    """Whether elements of this list cannot be followed from one version of the object to the next."""
    return props.get('type') == 'array' and props.get(LIST_TYPE) != 'map'
