"""RuntimeClass: which runtime runs a pod's containers."""

from kapi.kinds.base import PlainStrategy
from kapi.kinds.core.pod_update import TOLERATION_KEYS
from kapi.kinds.field import Field, repeated
from kapi.kinds.podspec.placement import check_tolerations
from kapi.kinds.podspec.warnings import DEPRECATED_NODE_LABELS
from kapi.kinds.printing import AGE, text
from kapi.kinds.resources import check_resources
from kapi.kinds.rules import check_labels, check_tagged_immutable
from kapi.registry.kind import Kind, PrinterColumn
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource


class RuntimeClassStrategy(PlainStrategy):
    create_on_update = True
    unconditional_update = False

    def check(self, obj: Field) -> None:
        if not self.gates.is_enabled(ungated.DECLARATIVE_ERRORS) or obj['handler'].require():
            obj['handler'].matches(names.dns_label)
        check_resources(obj['overhead'].holding({'limits': obj['overhead'].get('podFixed')}))
        check_labels(obj['scheduling']['nodeSelector'])
        tolerations = obj['scheduling']['tolerations']
        once = self.gates.is_enabled(ungated.NO_REPEATED_ERRORS)
        check_tolerations(tolerations if once else tolerations.at('scheduling.tolerations.tolerations'))
        for toleration in repeated(tolerations, *TOLERATION_KEYS):
            toleration.duplicate()

    def check_update(self, obj: Field) -> None:
        check_tagged_immutable(obj, 'handler')

    def warn(self, obj: Field) -> None:
        selector = obj['scheduling']['nodeSelector']
        for key in filter(DEPRECATED_NODE_LABELS.__contains__, selector.value or ()):
            selector.warn(DEPRECATED_NODE_LABELS[key])


KIND = Kind(
    resource=Resource('node.k8s.io', 'v1', 'runtimeclasses', 'RuntimeClass', namespaced=False),
    strategy=RuntimeClassStrategy(),
    columns=(PrinterColumn('Handler', text('handler'), description='Name of the runtime.'), AGE),
)
