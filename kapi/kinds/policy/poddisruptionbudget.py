"""PodDisruptionBudget: how many pods an eviction may take away."""

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, number, text
from kapi.kinds.rules import check_conditions, check_int_or_percent, check_selector
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.meta import names
from kcore.meta.gvk import Resource

_COUNTS = ('currentHealthy', 'desiredHealthy', 'disruptionsAllowed', 'expectedPods')


class PodDisruptionBudgetStrategy(BuiltinStrategy):
    unconditional_update = False
    name_check = staticmethod(names.path_segment)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        bounds = spec.present('minAvailable', 'maxUnavailable')
        if len(bounds) > 1:
            spec.invalid('minAvailable and maxUnavailable cannot be both set')
        for bound in bounds:
            check_int_or_percent(bound)
        check_selector(spec['selector'])
        spec['unhealthyPodEvictionPolicy'].one_of('AlwaysAllow', 'IfHealthyBudget')

    def check_status(self, status: Field) -> None:
        status.not_negative(*_COUNTS)
        check_conditions(status['conditions'])


KIND = Kind(
    resource=Resource('policy', 'v1', 'poddisruptionbudgets', 'PodDisruptionBudget'),
    strategy=PodDisruptionBudgetStrategy(),
    short=('pdb',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Min Available', text('spec.minAvailable', 'N/A'), description='Pods that must stay.'),
        PrinterColumn('Max Unavailable', text('spec.maxUnavailable', 'N/A'), description='Pods that may be gone.'),
        PrinterColumn(
            'Allowed Disruptions', number('status.disruptionsAllowed'), 'integer', description='Evictions possible.'
        ),
        AGE,
    ),
)
