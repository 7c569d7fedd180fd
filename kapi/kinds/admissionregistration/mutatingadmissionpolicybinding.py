"""MutatingAdmissionPolicyBinding: the resources to which a policy applies, and its parameters."""

from kapi.kinds.admissionregistration.policies import PolicyBindingStrategy
from kapi.kinds.admissionregistration.validatingadmissionpolicybinding import param_ref
from kapi.kinds.admissionregistration.webhooks import GROUP
from kapi.kinds.printing import AGE, text
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import Resource


class MutatingAdmissionPolicyBindingStrategy(PolicyBindingStrategy):
    matches_deletes = False


KIND = Kind(
    resource=Resource(
        GROUP, 'v1', 'mutatingadmissionpolicybindings', 'MutatingAdmissionPolicyBinding', namespaced=False
    ),
    strategy=MutatingAdmissionPolicyBindingStrategy(),
    gate='MutatingAdmissionPolicy',
    categories=('api-extensions',),
    columns=(
        PrinterColumn('PolicyName', text('spec.policyName'), description='The policy.'),
        PrinterColumn('ParamRef', param_ref, description='Its parameters.'),
        AGE,
    ),
)
