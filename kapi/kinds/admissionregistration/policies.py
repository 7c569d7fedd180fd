"""What validating and mutating policies and their bindings share. Source: pkg/apis/admissionregistration/."""

from kapi.kinds.admissionregistration.base import ConfigurationStrategy
from kapi.kinds.admissionregistration.expressions import Expressions
from kapi.kinds.admissionregistration.matching import check_match, default_match
from kapi.kinds.base import ensure_spec, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.rules import check_selector
from kcore.cel.names import RESERVED_WORDS
from kcore.meta import names
from kcore.meta.objects import Obj, get_path


class PolicyStrategy(ConfigurationStrategy):
    matches_deletes = True

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, failurePolicy='Fail')
        default_match(spec.get('matchConstraints'))

    def check_shared(self, obj: Field, expressions: Expressions) -> None:
        spec = obj['spec']
        match = obj['spec']['matchConstraints']
        spec['failurePolicy'].one_of('Fail', 'Ignore')
        for kind in spec.present('paramKind'):
            kind['apiVersion'].name(_api_version)
            kind['kind'].name(lambda text: names.dns_1035_label(text.lower()))
        if not match.given:
            match.required()
        else:
            match['resourceRules'].require()
            check_match(match, deletes=self.matches_deletes)
        expressions.conditions(spec['matchConditions'])
        expressions.declare(spec['variables'])
        for variable in spec['variables']:
            if variable['name'].holding(variable['name'].text.strip()).require('name is not specified'):
                variable['name'].matches(_identifier)


class PolicyBindingStrategy(ConfigurationStrategy):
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
            if ref['name'] and ref['selector'].given:
                for key in ('name', 'selector'):
                    ref[key].forbidden('name and selector are mutually exclusive')
            elif not ref['name'] and not ref['selector'].given:
                ref.required('one of name or selector must be specified')
            ref['parameterNotFoundAction'].choice('Allow', 'Deny')


def _api_version(text: str) -> names.Complaints:
    group, _, version = text.rpartition('/')
    return (names.dns_subdomain(group) if group else ()) + names.dns_1035_label(version)


def _identifier(name: str) -> names.Complaints:
    valid = name.isascii() and name.isidentifier() and name not in RESERVED_WORDS
    return () if valid else ('name is not a valid CEL identifier',)
