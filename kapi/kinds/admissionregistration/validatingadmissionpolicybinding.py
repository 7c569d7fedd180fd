"""ValidatingAdmissionPolicyBinding: the resources to which a policy applies, and its parameters."""

from datetime import datetime

from kapi.kinds.admissionregistration.policies import PolicyBindingStrategy
from kapi.kinds.admissionregistration.webhooks import GROUP
from kapi.kinds.field import Field, unique
from kapi.kinds.printing import AGE, UNSET, text
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path
from kcore.meta.selectors import go_selector


class ValidatingAdmissionPolicyBindingStrategy(PolicyBindingStrategy):
    def check(self, obj: Field) -> None:
        super().check(obj)
        actions = obj['spec']['validationActions']
        actions.require('at least one validation action is required')
        unique(actions)
        for action in actions:
            action.one_of('Audit', 'Deny', 'Warn')
        if 'Deny' in actions and 'Warn' in actions:
            actions.invalid('must not contain both Deny and Warn')


def param_ref(obj: Obj, _now: datetime) -> str:
    found = get_path(obj, 'spec.paramRef')
    if not found:
        return UNSET
    if found.get('name'):
        return f'{found.get("namespace") or "*"}/{found["name"]}'
    return UNSET if found.get('selector') is None else go_selector(found['selector'])


KIND = Kind(
    resource=Resource(
        GROUP, 'v1', 'validatingadmissionpolicybindings', 'ValidatingAdmissionPolicyBinding', namespaced=False
    ),
    strategy=ValidatingAdmissionPolicyBindingStrategy(),
    categories=('api-extensions',),
    columns=(
        PrinterColumn('PolicyName', text('spec.policyName'), description='The policy.'),
        PrinterColumn('ParamRef', param_ref, description='Its parameters.'),
        AGE,
    ),
)
