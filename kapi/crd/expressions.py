"""Whether a definition's rules are accepted: their fields, their types, and what they may cost at the worst.

Source: apiextensions-apiserver pkg/apis/apiextensions/validation, pkg/apiserver/schema/cel/compilation.go.
"""

from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass

from kapi.cel.cost import COST_CEILING, estimate
from kapi.cel.decls import Decl
from kapi.cel.schemas import type_of_decl
from kapi.crd.paths import BadPath, resolve_field_path
from kapi.crd.rules import RULES_WORD
from kapi.registry.broken import forbidden, invalid, not_supported, required
from kapi.registry.strategy import Invalid
from kapi.schemas.props import SchemaProps, child_schemas
from kcore.cel.compiler import check, instantiation_error
from kcore.cel.lexer import CompileError
from kcore.cel.parser import parse
from kcore.cel.releases import STORED, for_new_expressions
from kcore.cel.types import BOOL, DYN, STRING, Type, optional_of
from kcore.features import ungated
from kcore.features.gates import Gates

EXPRESSION_CHARS_MAX = 10_000
"""A definition with a longer rule is refused."""
EXPRESSION_MAX = 10_000_000
"""The limit of the estimated cost of one rule. The refusal says by which factor it is exceeded."""
SCHEMA_MAX = 100_000_000
"""The limit of the estimated cost of all rules of one version. Units are cel-go's: 1 for an access or a call."""
SHOWN_MAX = 4
"""How many of the most expensive rules are named when the total cost is too high."""
_UNTYPED = 'rule compiler initialization error: failed to convert to declType for CEL validation rules'
_REASONS = ('FieldValueDuplicate', 'FieldValueForbidden', 'FieldValueInvalid', 'FieldValueRequired')


@dataclass(frozen=True, slots=True)
class Ruled:
    """A place in the schema that has CEL rules."""

    at: str
    rules: list[SchemaProps]
    decl: Decl | None
    times: int | None
    """How often the part may occur in one object; None if no parent limits that."""
    uncorrelatable: str
    """The outermost enclosing list whose elements cannot be matched with their old values on an update."""


def expressions_of(props: SchemaProps) -> Iterator[str]:
    for rule in props.get(RULES_WORD) or ():
        yield from filter(None, (rule.get('rule'), rule.get('messageExpression')))
    for below in child_schemas(props):
        yield from expressions_of(below)


def check_rule_fields(props: SchemaProps, at: str, gates: Gates) -> Iterator[Invalid]:
    """The errors in the rules' fields that can be found without compiling."""

    def wrong(key: str, why: str) -> Invalid:
        return invalid(f'{where}.{key}', raw[key], why if gates.is_enabled(ungated.SHORTER_ERRORS) else f'{key} {why}')

    for i, raw in enumerate(props.get(RULES_WORD) or ()):
        where = f'{at}.{RULES_WORD}[{i}]'
        rule, message, path = (raw.get(key) or '' for key in ('rule', 'message', 'fieldPath'))
        if not rule.strip():
            yield required(f'{where}.rule', 'rule is not specified')
        elif message.isspace():
            yield wrong('message', 'must be non-empty if specified')
        elif _has_breaks(message.strip()):
            yield wrong('message', 'must not contain line breaks')
        elif _has_breaks(rule.strip()) and not message:
            yield required(f'{where}.message', 'message must be specified if rule contains line breaks')
        if raw.get('messageExpression', '').isspace():
            yield required(f'{where}.messageExpression', 'messageExpression must be non-empty if specified')
        if 'reason' in raw and raw['reason'] not in _REASONS:
            yield not_supported(f'{where}.reason', raw['reason'], _REASONS)
        if path.isspace():
            yield wrong('fieldPath', 'must be non-empty if specified')
        if _has_breaks(path):
            yield wrong('fieldPath', 'must not contain line breaks')
        try:
            resolve_field_path(path, props)
        except BadPath:
            yield wrong('fieldPath', 'must be a valid path')


def _has_breaks(text: str) -> bool:
    return '\n' in text or '\r' in text


class Compilation:
    """Compiles the rules of one version. `stored` are the expressions that the definition had before an update."""

    def __init__(self, stored: Container[str], gates: Gates) -> None:
        self._stored = stored
        self._new = for_new_expressions(gates)
        self._costs: list[tuple[int, str]] = []
        self.failures: dict[str, str] = {}
        """Why a rule does not compile, by the place that has it."""

    def check(self, place: Ruled) -> Iterator[Invalid]:
        if place.decl is None:
            why = f'failed to construct type information for {RULES_WORD} rules: unable to convert structural schema to CEL declarations'  # noqa: E501
            yield Invalid(f'{place.at}.{RULES_WORD}', f'Internal error: internal error: {why}', 'InternalError')
            self.failures[place.at] = _UNTYPED
            return
        for i, raw in enumerate(place.rules):
            yield from self._rule(raw, f'{place.at}.{RULES_WORD}[{i}]', place, place.decl)

    def _rule(self, raw: SchemaProps, at: str, place: Ruled, decl: Decl) -> Iterator[Invalid]:
        own = type_of_decl(decl)
        names = {'self': own, 'oldSelf': optional_of(own) if raw.get('optionalOldSelf') else own}
        uses_old = False
        for key in ('rule', 'messageExpression') if raw.get('messageExpression') else ('rule',):
            try:
                cost = self._cost(raw[key], key, names, decl)
            except CompileError as e:
                yield invalid(f'{at}.{key}', raw[key], str(e))
                if key == 'rule':
                    self.failures[place.at] = f'rule compile error: {e}'
                break
            if key == 'rule':
                uses_old = parse(raw[key]).mentions('oldSelf')
                cost = min(cost * (decl.times_max if place.times is None else place.times), COST_CEILING)
            if cost > EXPRESSION_MAX:
                yield _over(f'{at}.{key}', f'estimated {key} cost', cost, EXPRESSION_MAX)
            self._costs.append((cost, f'{at}.{key}'))
        if uses_old and place.uncorrelatable:
            why = f'oldSelf cannot be used on the uncorrelatable portion of the schema within {place.uncorrelatable}'
            yield invalid(f'{at}.rule', raw['rule'], why)
        elif not uses_old and 'optionalOldSelf' in raw:
            why = 'may not be set if oldSelf is not used in rule'
            yield invalid(f'{at}.optionalOldSelf', raw['optionalOldSelf'], why)

    def _cost(self, source: str, key: str, names: Mapping[str, Type], decl: Decl) -> int:
        """Compile an expression and estimate its cost. Raises CompileError with upstream's text."""
        prefix, wanted = ('', BOOL) if key == 'rule' else (f'{key} ', STRING)
        try:
            if len(source) > EXPRESSION_CHARS_MAX:
                raise CompileError(f'the expression is longer than {EXPRESSION_CHARS_MAX} characters')
            tree = check(source, names, STORED if source in self._stored else self._new)
        except CompileError as e:
            raise CompileError(f'{prefix}compilation failed: {e}') from None
        if tree.type != wanted and not (tree.type == DYN and source in self._stored):
            raise CompileError(f'{prefix or "cel expression "}must evaluate to a {wanted}')
        why = instantiation_error(tree)
        if why:
            raise CompileError(f'{prefix or "program "}{why}')
        return estimate(tree, decl)

    def total(self, at: str) -> Iterator[Invalid]:
        """The errors if all rules together cost too much. Call it after `check` of every place."""
        total = sum(cost for cost, _ in self._costs)
        if total <= SCHEMA_MAX:
            return
        dearest = sorted((f for f in self._costs if f[0] >= SCHEMA_MAX // 100), key=lambda f: -f[0])[:SHOWN_MAX]
        why = 'contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema'
        yield from (forbidden(where, why) for _, where in dearest)
        yield _over(at, f'{RULES_WORD} estimated rule cost total for entire OpenAPIv3 schema', total, SCHEMA_MAX)


def _over(field: str, what: str, cost: int, limit: int) -> Invalid:
    factor = cost / limit
    if factor > 100:
        shown = 'more than 100x'
    elif factor < 1.5:
        shown = f'{factor:f}x'
    else:
        shown = f'{factor:.1f}x'
    advice = 'try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared'  # noqa: E501
    return forbidden(field, f'{what} exceeds budget by factor of {shown} ({advice})')
