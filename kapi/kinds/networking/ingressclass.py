"""IngressClass: which controller serves an ingress."""

from datetime import datetime

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, NONE, changed_by, text
from kapi.kinds.rules import check_reference
from kapi.registry.kind import Kind, PrinterColumn
from kapi.registry.table import NAME_COLUMN
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of, get_path, name_of


class IngressClassStrategy(BuiltinStrategy):
    def default(self, obj: Obj) -> None:
        parameters = get_path(obj, 'spec.parameters')
        if isinstance(parameters, dict) and parameters.get('scope') is None:
            parameters['scope'] = 'Cluster'

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        spec['controller'].max_bytes(250)
        spec['controller'].name(names.domain_prefixed_path)
        for parameters in spec.present('parameters'):
            check_reference(parameters)
            scope = parameters['scope']
            namespace = parameters['namespace']
            scope.one_of('Cluster', 'Namespace')
            if scope.value == 'Cluster':
                namespace.forbid("`parameters.scope` is set to 'Cluster'")
            elif scope.value == 'Namespace':
                namespace.if_set(names.dns_label)
                if not namespace.given:
                    namespace.required("`parameters.scope` is set to 'Namespace'")

    def check_update(self, obj: Field) -> None:
        obj['spec'].immutable('controller')


def _name(obj: Obj, _now: datetime) -> str:
    default = annotations_of(obj).get('ingressclass.kubernetes.io/is-default-class') == 'true'
    return f'{name_of(obj)} (default)' if default else name_of(obj)


def _parameters(obj: Obj, _now: datetime) -> str:
    found = get_path(obj, 'spec.parameters')
    if not found:
        return NONE
    group = f'.{found["apiGroup"]}' if found.get('apiGroup') else ''
    return f'{found.get("kind", "")}{group}/{found.get("name", "")}'


KIND = Kind(
    resource=Resource('networking.k8s.io', 'v1', 'ingressclasses', 'IngressClass', namespaced=False),
    strategy=IngressClassStrategy(),
    name_first=False,
    columns=(
        *changed_by(ungated.DEFAULT_AND_ARCH_COLUMNS, NAME_COLUMN, _name),
        PrinterColumn('Controller', text('spec.controller'), description='Name of the controller.'),
        PrinterColumn('Parameters', _parameters, description='Object with more settings.'),
        AGE,
    ),
)
