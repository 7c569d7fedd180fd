"""Turns the verified claims of an ID token into a user, by the claims and CEL expressions of an issuer's rules.

Source, also of the texts: apiserver plugin/pkg/authenticator/token/oidc/oidc.go.
"""

import json
from collections.abc import Iterable
from functools import cached_property
from typing import Any

import orjson

from kapi.authn.configuration import ClaimOrExpression, ExtraMapping, JwtRules, PrefixedClaimOrExpression, UserRule
from kapi.authn.identity import BadToken
from kapi.authn.jws import read_claim, read_strings
from kapi.authn.user import CREDENTIAL_ID, User
from kcore.cel.engine import Budget, OverBudget
from kcore.cel.lexer import CompileError
from kcore.cel.values import EvalError
from kcore.features.gates import Gates
from kcore.meta.objects import Obj


def user_of(rules: JwtRules, verified: Obj, gates: Gates) -> User:
    """The user of these claims, without the group `system:authenticated`. Raises BadToken."""
    claims = _Claims(verified, gates)
    mappings = rules.claim_mappings
    user = User(
        claims.username(mappings.username),
        claims.groups(mappings.groups),
        claims.text(mappings.uid, 'uid'),
        claims.extra_values(mappings.extra),
    )
    for rule in rules.claim_validation_rules:
        if rule.claim:
            claims.require(rule.claim, rule.required_value)
        else:
            _check(rule, claims.variables, 'claim validation expression', gates)
    for user_rule in rules.user_validation_rules:
        info = {'username': '', 'uid': '', 'groups': [], 'extra': {}} | user.info()
        _check(user_rule, {'user': info}, 'user info validation rule', gates)
    return user


class _Claims:
    def __init__(self, claims: Obj, gates: Gates) -> None:
        self._claims = claims
        self._gates = gates

    @cached_property
    def variables(self) -> Obj:
        """The claims for CEL. As in Go's JSON, every number is a double."""
        try:
            return {'claims': json.loads(orjson.dumps(self._claims), parse_int=float)}
        except TypeError:
            raise BadToken('oidc: parse claims: they are nested too deeply') from None

    def text(self, source: ClaimOrExpression, field: str) -> str:
        if source.expression:
            what = f'{field} claim expression'
            value = _evaluate(source.expression, self.variables, what, self._gates)
            if not isinstance(value, str):
                raise BadToken(f'oidc: error evaluating {what}: {what} must return a string')
            return value
        if not source.claim:
            return ''
        what = f'oidc: parse {field} claim "{source.claim}"'
        if source.claim not in self._claims:
            raise BadToken(f'{what}: claim not present')
        return read_claim(str, self._claims[source.claim], what)

    def username(self, source: PrefixedClaimOrExpression) -> str:
        name = self.text(source, 'username')
        if source.expression and not name:
            raise BadToken('oidc: empty username via CEL expression is not allowed')
        if source.claim == 'email' and self._claims.get('email_verified', True) is not True:
            raise BadToken('oidc: email not verified')
        return (source.prefix or '') + name

    def groups(self, source: PrefixedClaimOrExpression) -> tuple[str, ...]:
        if source.expression:
            return self._strings(source.expression, 'group claim expression')
        if not source.claim:
            return ()
        groups = read_strings(self._claims.get(source.claim), f'oidc: parse groups claim "{source.claim}"')
        return tuple((source.prefix or '') + group for group in groups)

    def extra_values(self, mappings: Iterable[ExtraMapping]) -> dict[str, tuple[str, ...]]:
        found = {mapping.key: self._strings(mapping.value_expression, 'extra claim expression') for mapping in mappings}
        token_id = self._claims.get('jti')
        if token_id and isinstance(token_id, str):
            found[CREDENTIAL_ID] = (f'JTI={token_id}',)
        return {key: values for key, values in found.items() if values}

    def require(self, claim: str, wanted: str) -> None:
        if claim not in self._claims:
            raise BadToken(f'oidc: required claim {claim} not present in ID token')
        value = read_claim(str, self._claims[claim], f'oidc: parse claim {claim}')
        if value != wanted:
            raise BadToken(f'oidc: required claim {claim} value does not match. Got = {value}, want = {wanted}')

    def _strings(self, expression: str, what: str) -> tuple[str, ...]:
        """The result of an expression that gives null, a string or a list of strings. Empty strings are dropped."""
        value = _evaluate(expression, self.variables, what, self._gates)
        if value is None:
            return ()
        values = value if isinstance(value, list) else [value]
        if not all(isinstance(one, str) for one in values):
            raise BadToken(f'oidc: error evaluating {what}: expression must return a string or a list of strings')
        return tuple(filter(None, values))


def _check(rule: UserRule, variables: Obj, what: str, gates: Gates) -> None:
    if _evaluate(rule.expression, variables, what, gates) is not True:
        failure = f"validation expression '{rule.expression}' failed: {rule.message}"
        raise BadToken(f'oidc: error evaluating {what}: {failure}')


def _evaluate(expression: str, variables: Obj, what: str, gates: Gates) -> Any:
    try:
        return Budget(gates).evaluate(expression, variables)
    except (EvalError, OverBudget, CompileError) as e:
        raise BadToken(f"oidc: error evaluating {what}: expression '{expression}' resulted in error: {e}") from None
