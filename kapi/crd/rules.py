"""`x-kubernetes-validations`: CEL rules, evaluated on every write.

Source: apiextensions-apiserver pkg/apiserver/schema/cel/{compilation,validation}.go.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import orjson

from kapi.cel.schemas import UNPARSED_ERRORS, to_cel
from kapi.crd.paths import BadPath, resolve_field_path
from kapi.crd.values import MISSING, NO_FIELD, paired, printed, step, unchanged
from kapi.errors import CAUSES_MAX, Tally
from kapi.registry.strategy import Cause, Invalid
from kapi.schemas.props import SchemaProps
from kcore.caches import sized_cache
from kcore.cel.engine import Budget, OverBudget
from kcore.cel.lexer import CompileError
from kcore.cel.parser import parse
from kcore.cel.values import OPTIONAL_NONE, EvalError, NoOverload, OptionalValue
from kcore.effort import spend
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.equality import equal

RULES_WORD = 'x-kubernetes-validations'
TOWARDS_RULES = frozenset({RULES_WORD, 'properties', 'additionalProperties', 'items'})
"""The keywords that can lead to rules. A schema without any of them has no rules in or below it."""
MESSAGE_CHARS_MAX = 5 * 1024
"""A longer result of a messageExpression is not used."""
SCHEMAS_KEPT = 64


class RuleError(ValueError):
    """A rule that cannot be parsed."""


@dataclass(frozen=True, slots=True)
class CelRule:
    source: str
    mentions_old: bool = False
    optional_old: bool = False
    message: str = ''
    message_expression: str = ''
    reason: str = ''
    field_path: str = ''

    @property
    def transition(self) -> bool:
        """Whether this is a transition rule, which runs only when there is an old value."""
        return self.mentions_old and not self.optional_old

    @property
    def text(self) -> str:
        return self.message or f'failed rule: {self.source}'


@dataclass(slots=True)
class RuleNode:
    """The rules at one place of the schema and below it."""

    props: SchemaProps
    rules: tuple[CelRule, ...] = ()
    fields: dict[str, RuleNode] = field(default_factory=dict)
    values: RuleNode | None = None
    items: RuleNode | None = None
    mentions_old: bool = False
    """Whether any of these rules mentions `oldSelf`."""


@dataclass(frozen=True, slots=True)
class _SchemaText:
    """A schema as the key of a cache."""

    text: bytes
    props: SchemaProps = field(compare=False)


def _compile_rule(raw: SchemaProps, props: SchemaProps) -> CelRule:
    """Compile one rule, without checking types.

    So a stored definition stays served when the checker gets stricter. Raises RuleError.
    """
    source = str(raw.get('rule') or '').strip()
    try:
        mentions_old = parse(source).mentions('oldSelf')
    except CompileError as e:
        raise RuleError(f'compilation failed: {e}') from None
    path = raw.get('fieldPath') or ''
    try:
        path = resolve_field_path(path, props)[0]
    except BadPath:  # stored before paths were checked
        path = path.lstrip('.')
    return CelRule(
        source,
        mentions_old,
        bool(raw.get('optionalOldSelf')),
        (raw.get('message') or '').strip(),
        raw.get('messageExpression') or '',
        raw.get('reason') or '',
        path,
    )


def compile_tree(props: SchemaProps) -> RuleNode | None:
    """All rules of a schema; None when there are none. Raises RuleError."""
    schema = _SchemaText(orjson.dumps(props), props)
    # Searching the text is ten times as fast as walking the schema.
    return _compiled_once(schema) if RULES_WORD.encode() in schema.text else None


@sized_cache(SCHEMAS_KEPT)
def _compiled_once(schema: _SchemaText) -> RuleNode | None:
    """The versions of a definition often have one schema, and each test cluster has the built-in definitions."""
    return _compiled(schema.props)


def _compiled(props: SchemaProps) -> RuleNode | None:
    if TOWARDS_RULES.isdisjoint(props):
        return None
    node = RuleNode(props, tuple(_compile_rule(raw, props) for raw in props.get(RULES_WORD) or ()))
    for key, below in (props.get('properties') or {}).items():
        compiled = _compiled(below)
        if compiled is not None:
            node.fields[key] = compiled
    if isinstance(props.get('additionalProperties'), dict):
        node.values = _compiled(props['additionalProperties'])
    if isinstance(props.get('items'), dict):
        node.items = _compiled(props['items'])
    inner = [*node.fields.values(), *filter(None, (node.values, node.items))]
    node.mentions_old = any(r.mentions_old for r in node.rules) or any(n.mentions_old for n in inner)
    return node if node.rules or inner else None


class _Once:
    """A lazy predicate that is evaluated at most once.

    Most are never run, and `functools.cache` takes as long to set up as a rule.
    """

    __slots__ = ('_result', '_test')

    def __init__(self, test: Callable[[], bool]) -> None:
        self._test = test
        self._result: bool | None = None

    def __call__(self) -> bool:
        if self._result is None:
            self._result = self._test()
        return self._result


class Evaluation:
    """One evaluation of the rules on an object. They share a cost budget.

    ratchet:  a rule that fails on an unchanged value is `spared`.
    sound:  the old object is known to keep all rules.
    """

    def __init__(self, gates: Gates, *, ratchet: bool = False, sound: bool = False) -> None:
        self._gates = gates
        self._ratchet = ratchet
        self._sound = sound
        self._budget = Budget(gates)
        self._stopped = False
        self._converted: dict[tuple[int, int], Any] = {}
        self._broken: list[Invalid] = []
        self.spared: list[Invalid] = []
        self.stranding: list[Invalid] = []
        """The errors of rules that an earlier release of Kubeling evaluated, so that a stored object may have them."""
        self._tally = Tally()

    def run(self, node: RuleNode, new: Any, old: Any, at: str = '') -> list[Invalid]:
        """Broken rules, outermost first. `old` is MISSING on create and where elements cannot be correlated."""
        self._converted.clear()  # its keys are the identities of another object's parts
        self._visit(node, new, old, at, bool)
        return self._broken

    def _visit(self, node: RuleNode, new: Any, old: Any, at: str, same: Callable[[], bool]) -> None:
        """Evaluate the rules at and below `node`.

        `same` is whether the nearest parent with an old value is unchanged.
        """
        if new is None or self._stopped:
            return
        known = self._sound and equal(old, new)
        if known and not node.mentions_old:
            return
        if self._ratchet and old is not MISSING:
            same = _Once(partial(unchanged, node.props, new, old))
        spend(len(node.rules))
        rules = [rule for rule in node.rules if rule.mentions_old or not known]
        if rules:
            given = to_cel(node.props, new, self._converted, self._gates)
            has_old = old is not MISSING and old is not None
            before = OptionalValue(to_cel(node.props, old, self._converted, self._gates)) if has_old else OPTIONAL_NONE
            for rule in rules:
                if not self._stopped and (before.present or not rule.transition):
                    names = {'self': given, 'oldSelf': before if rule.optional_old else before.value}
                    self._one(rule, names, at, node.props.get('type') or '', new, same=same)
        if isinstance(new, dict):
            for key, item in new.items():
                below = node.fields.get(key) or node.values
                if below is not None:
                    previous = old.get(key, MISSING) if isinstance(old, dict) else MISSING
                    self._visit(below, item, previous, step(node.props, at, key), same)
        elif isinstance(new, list) and node.items is not None:
            for i, (item, previous) in enumerate(paired(node.props, new, old)):
                self._visit(node.items, item, previous, f'{at}[{i}]', same)

    def _one(
        self, rule: CelRule, names: dict[str, Any], at: str, kind: str, value: Any, *, same: Callable[[], bool]
    ) -> None:
        named = rule.message or rule.source
        is_unparsed = False
        try:
            if self._budget.evaluate(rule.source, names) is not True:
                where = '.'.join(filter(None, (at, rule.field_path))) or NO_FIELD
                error = _refusal(rule, where, self._subject(kind, value), self._message(rule, names))
                spend(len(error.message) // 8)
                if rule.mentions_old or not same():
                    self._refuse(error)
                elif len(self.spared) < CAUSES_MAX:
                    self.spared.append(error)
            return
        except OverBudget as e:
            self._stopped = True
            why = f"'{e}': no further validation rules will be run due to call cost exceeds limit for rule: {named}"
            why = str(e) if self._budget.left < 0 else why
        except NoOverload as e:
            why = f"'{e}': call arguments did not match a supported operator, function or macro signature"
            why += f' for rule: {named}'
        except (EvalError, CompileError) as e:
            why = f'{e} evaluating rule: {named}'
            is_unparsed = str(e) in UNPARSED_ERRORS
        error = Invalid(at or NO_FIELD, f'Invalid value: "{kind}": {why}')
        if is_unparsed or self._budget.withdrawn:
            self.stranding.append(error)
        self._refuse(error)

    def _refuse(self, error: Invalid) -> None:
        self._broken.append(error)
        self._stopped |= self._tally.is_last(error)

    def _subject(self, kind: str, value: Any) -> str:
        """The part of a failed rule's error that shows the value or its type, with a leading colon."""
        if not self._gates.is_enabled(ungated.CEL_ERRORS_SHOW_VALUE):
            return f': "{kind}"'
        return '' if kind in {'array', 'object'} else f': {printed(value)}'

    def _message(self, rule: CelRule, names: dict[str, Any]) -> str:
        """The message of a failed rule.

        As upstream, a failed messageExpression falls back to the plain message. Raises OverBudget.
        """
        try:
            found = self._budget.evaluate(rule.message_expression or 'null', names)
        except EvalError, CompileError:
            return rule.text
        text = found.strip() if isinstance(found, str) else ''
        return text if 0 < len(text) <= MESSAGE_CHARS_MAX and '\n' not in text else rule.text


def _refusal(rule: CelRule, where: str, subject: str, text: str) -> Invalid:
    cause: Cause
    match rule.reason:
        case 'FieldValueForbidden':
            cause = 'FieldValueForbidden'
            message = f'Forbidden: {text}'
        case 'FieldValueRequired':
            cause = 'FieldValueRequired'
            message = f'Required value: {text}'
        case 'FieldValueDuplicate':
            cause = 'FieldValueDuplicate'
            message = f'Duplicate value{subject}'
        case _:
            cause = 'FieldValueInvalid'
            message = f'Invalid value{subject}: {text}'
    return Invalid(where, message, cause)
