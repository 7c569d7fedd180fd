"""ValidatingAdmissionPolicy: rules in CEL that objects must meet."""

from datetime import datetime

from kapi.kinds.admissionregistration.expressions import Expressions
from kapi.kinds.admissionregistration.field_refs import syntax_error
from kapi.kinds.admissionregistration.policies import PolicyStrategy
from kapi.kinds.admissionregistration.webhooks import GROUP
from kapi.kinds.field import Field, repeated
from kapi.kinds.printing import AGE, UNSET, count_of
from kapi.kinds.rules import check_conditions
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS, STATUS_OWNS_NO_METADATA
from kcore.cel.types import BOOL, NULL, STRING
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, name_of

ANNOTATIONS_MAX = 20
VALUE_EXPRESSION_BYTES_MAX = 5 * 1024


class ValidatingAdmissionPolicyStrategy(PolicyStrategy):
    status_keeps = RESET_FOR_STATUS
    unowned = STATUS_OWNS_NO_METADATA
    create_through_status = True

    def check(self, obj: Field) -> None:
        expressions = Expressions(obj)
        self.check_shared(obj, expressions)
        validations = obj['spec']['validations']
        notes = obj['spec']['auditAnnotations']
        for field in () if validations or notes else (validations, notes):
            field.required('validations or auditAnnotations must contain at least one item')
        for validation in validations:
            _validation(validation, expressions)
        if len(notes) > ANNOTATIONS_MAX:
            notes.invalid(f'must not have more than {ANNOTATIONS_MAX} auditAnnotations')
        for note in notes:
            _annotation(note, name_of(obj.value), expressions)
        for note in repeated(notes, 'key'):
            note['key'].duplicate()

    def check_status(self, status: Field) -> None:
        check_conditions(status['conditions'])
        for warning in status['typeChecking']['expressionWarnings']:
            _field_ref(warning['fieldRef'].holding(warning['fieldRef'].text.strip()))
            warning['warning'].require()


def _field_ref(ref: Field) -> None:
    why = syntax_error(ref.text)
    if ref.require() and why:
        ref.invalid(f'invalid JSONPath: {why}')


def _validation(validation: Field, expressions: Expressions) -> None:
    expressions.require(validation['expression'], BOOL)
    computed = validation['messageExpression']
    message = validation['message']
    if computed.text.isspace():
        computed.invalid('must be non-empty if specified')
    elif computed:
        expressions.compile(computed, STRING, more={})
    if message.text.isspace():
        message.invalid('message must be non-empty if specified')
    elif {'\n', '\r'} & set(message.text.strip()):
        message.invalid('message must not contain line breaks')
    validation['reason'].one_of('Forbidden', 'Invalid', 'RequestEntityTooLarge')


def _annotation(note: Field, policy: str, expressions: Expressions) -> None:
    if policy:
        note['key'].holding(f'{policy}/{note["key"].text}').matches(names.label_key)
    else:
        note['key'].invalid('requires metadata.name be non-empty')
    value = note['valueExpression']
    if len(value.text.strip().encode()) > VALUE_EXPRESSION_BYTES_MAX:
        value.required(f'must not exceed {VALUE_EXPRESSION_BYTES_MAX} bytes in length')
    else:
        expressions.require(value, STRING, NULL)


def param_kind(obj: Obj, _now: datetime) -> str:
    found = get_path(obj, 'spec.paramKind')
    return f'{found.get("apiVersion", "")}/{found.get("kind", "")}' if found else UNSET


KIND = Kind(
    resource=Resource(GROUP, 'v1', 'validatingadmissionpolicies', 'ValidatingAdmissionPolicy', namespaced=False),
    strategy=ValidatingAdmissionPolicyStrategy(),
    categories=('api-extensions',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Validations', count_of('spec.validations'), 'integer', description='Number of rules.'),
        PrinterColumn('ParamKind', param_kind, description='Kind of its parameters.'),
        AGE,
    ),
)
