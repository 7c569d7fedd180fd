"""What validating and mutating policies and their bindings share. Source: pkg/apis/admissionregistration/."""

from __future__ import annotations

from kapi.kinds.admissionregistration.matching import (
    check_match,
    check_match_conditions,
    default_match,
    require_expression,
)
from kapi.kinds.base import BuiltinStrategy, ensure_spec, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.rules import check_selector
from kcore.meta import names
from kcore.meta.objects import Obj, get_path

_CEL_RESERVED = frozenset({
    'as', 'break', 'const', 'continue', 'else', 'false', 'for', 'function', 'if', 'import', 'in', 'let', 'loop',
    'namespace', 'null', 'package', 'return', 'true', 'var', 'void', 'while',
})  # fmt: skip


class PolicyStrategy(BuiltinStrategy):
    unconditional_update = False
    matches_deletes = True

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, failurePolicy='Fail')
        default_match(spec.get('matchConstraints'))

    def check(self, obj: Field) -> None:
        spec, match = obj['spec'], obj['spec']['matchConstraints']
        spec['failurePolicy'].choice('Fail', 'Ignore')
        for kind in spec.present('paramKind'):
            kind['apiVersion'].name(_api_version)
            kind['kind'].name(lambda text: names.dns_1035_label(text.lower()))
        if match.require():
            match['resourceRules'].require()
            check_match(match, deletes=self.matches_deletes)
        check_match_conditions(spec['matchConditions'])
        for variable in spec['variables']:
            variable['name'].name(_identifier)
            require_expression(variable['expression'])


class PolicyBindingStrategy(BuiltinStrategy):
    unconditional_update = False
    matches_deletes = True

    def default(self, obj: Obj) -> None:
        default_match(get_path(obj, 'spec.matchResources'))

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        spec['policyName'].name()
        check_match(spec['matchResources'], deletes=self.matches_deletes)
        for ref in spec.present('paramRef'):
            ref['name'].optional(names.path_segment)
            check_selector(ref['selector'])
            if ref['name']:
                ref['selector'].forbid('name and selector are mutually exclusive')
            elif 'selector' not in ref:
                ref.required('one of name or selector must be specified')
            ref['parameterNotFoundAction'].choice('Allow', 'Deny')


def _api_version(text: str) -> names.Complaints:
    group, _, version = text.rpartition('/')
    return (names.dns_subdomain(group) if group else ()) + names.dns_1035_label(version)


def _identifier(name: str) -> names.Complaints:
    valid = name.isascii() and name.isidentifier() and name not in _CEL_RESERVED
    return () if valid else ('name is not a valid CEL identifier',)
