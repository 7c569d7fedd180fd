"""ValidatingAdmissionPolicy: rules in CEL that objects must meet."""

from __future__ import annotations

from datetime import datetime

from kapi.kinds.admissionregistration.matching import require_expression
from kapi.kinds.admissionregistration.policies import PolicyStrategy
from kapi.kinds.admissionregistration.webhooks import GROUP
from kapi.kinds.field import Field, unique
from kapi.kinds.printing import AGE, UNSET, count_of
from kapi.kinds.rules import check_conditions
from kapi.registry.kind import Col, Kind, Status
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, name_of


class ValidatingAdmissionPolicyStrategy(PolicyStrategy):
    status_keeps = ('*',)

    def observe(self, new: Obj) -> None:
        """Admission has compiled and checked the expressions; clients wait for this before they rely on the policy."""
        status = new.setdefault('status', {})
        status['observedGeneration'] = new['metadata']['generation']
        status.setdefault('typeChecking', {})

    def check(self, obj: Field) -> None:
        super().check(obj)
        validations, notes = obj['spec']['validations'], obj['spec']['auditAnnotations']
        if not notes:
            validations.require('validations or auditAnnotations must contain at least one item')
        for validation in validations:
            require_expression(validation['expression'])
            validation['reason'].one_of('Forbidden', 'Invalid', 'RequestEntityTooLarge')
            for message in validation.filled('message', 'messageExpression'):
                if message.text.isspace():
                    message.invalid('must be non-empty if specified')
            if {'\n', '\r'} & set(validation['message'].text.strip()):
                validation['message'].invalid('message must not contain line breaks')
        notes.max_items(20)
        unique(notes, 'key')
        for note in notes:
            note['key'].holding(f'{name_of(obj.value)}/{note["key"].text}').matches(names.label_key)
            require_expression(note['valueExpression'])
            note['valueExpression'].max_bytes(5 * 1024)

    def check_status(self, status: Field) -> None:
        check_conditions(status['conditions'])
        for warning in status['typeChecking']['expressionWarnings']:
            warning['fieldRef'].require()
            warning['warning'].require()


def param_kind(obj: Obj, _now: datetime) -> str:
    found = get_path(obj, 'spec.paramKind')
    return f'{found.get("apiVersion", "")}/{found.get("kind", "")}' if found else UNSET


KIND = Kind(
    resource=Resource(GROUP, 'v1', 'validatingadmissionpolicies', 'ValidatingAdmissionPolicy', namespaced=False),
    strategy=ValidatingAdmissionPolicyStrategy(),
    categories=('api-extensions',),
    subresources=(Status(),),
    columns=(
        Col('Validations', count_of('spec.validations'), 'integer', description='Number of rules.'),
        Col('ParamKind', param_kind, description='Kind of its parameters.'),
        AGE,
    ),
)
