"""PodTemplate: a pod template that stands alone."""

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.podspec.spec import check_template
from kapi.kinds.podspec.warnings import warn_pod
from kapi.kinds.printing import containers_cell, labels_at
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


class PodTemplateStrategy(BuiltinStrategy):
    rechecks_name = False
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        default_template(obj.setdefault('template', {}), self.gates)

    def check(self, obj: Field) -> None:
        check_template(obj['template'])

    def warn(self, obj: Field) -> None:
        if obj['template'].changed:
            warn_pod(obj['template'])


KIND = Kind(
    resource=Resource('', 'v1', 'podtemplates', 'PodTemplate'),
    strategy=PodTemplateStrategy(),
    columns=(
        PrinterColumn('Containers', containers_cell('name', 'template.spec'), description='Names of the containers.'),
        PrinterColumn('Images', containers_cell('image', 'template.spec'), description='Images of the containers.'),
        PrinterColumn(
            'Pod Labels', labels_at('template.metadata.labels'), description='Labels of the pods made from it.'
        ),
    ),
)
