"""MutatingAdmissionPolicy: mutations of objects, written in CEL. Generally available since 1.36."""

from kapi.kinds.admissionregistration.expressions import Expressions
from kapi.kinds.admissionregistration.policies import PolicyStrategy
from kapi.kinds.admissionregistration.validatingadmissionpolicy import param_kind
from kapi.kinds.admissionregistration.webhooks import GROUP
from kapi.kinds.base import put_defaults
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, count_of
from kapi.registry.kind import Kind, PrinterColumn
from kcore.features import ungated
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

PATCHES = {'ApplyConfiguration': 'applyConfiguration', 'JSONPatch': 'jsonPatch'}


class MutatingAdmissionPolicyStrategy(PolicyStrategy):
    matches_deletes = False

    def default(self, obj: Obj) -> None:
        super().default(obj)
        if not self.gates.is_enabled(ungated.REINVOCATION_POLICY_REQUIRED):
            put_defaults(obj['spec'], reinvocationPolicy='Never')

    def check(self, obj: Field) -> None:
        expressions = Expressions(obj)
        self.check_shared(obj, expressions)
        spec = obj['spec']
        spec['reinvocationPolicy'].choice('IfNeeded', 'Never')
        spec['mutations'].require('mutations must contain at least one item')
        for mutation in spec['mutations']:
            kind = mutation['patchType']
            kind.choice(*PATCHES)
            for name, key in PATCHES.items():
                if name == kind.value and key not in mutation:
                    mutation[key].required(f'must be specified when patchType is {name}')
                elif name == kind.value:
                    expressions.mutation(mutation[key]['expression'])
                elif kind.value in PATCHES and key in mutation:
                    mutation[key].invalid(f'must not be specified when patchType is {kind.value}')


KIND = Kind(
    resource=Resource(GROUP, 'v1', 'mutatingadmissionpolicies', 'MutatingAdmissionPolicy', namespaced=False),
    strategy=MutatingAdmissionPolicyStrategy(),
    gate='MutatingAdmissionPolicy',
    categories=('api-extensions',),
    columns=(
        PrinterColumn('Mutations', count_of('spec.mutations'), 'integer', description='Number of changes.'),
        PrinterColumn('ParamKind', param_kind, description='Kind of its parameters.'),
        AGE,
    ),
)
