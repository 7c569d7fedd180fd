"""ControllerRevision: an immutable snapshot of a workload's template."""

from datetime import datetime

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import IMMUTABLE, Field
from kapi.kinds.printing import AGE, NONE, number
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, controller_of


class ControllerRevisionStrategy(PlainStrategy):
    def check(self, obj: Field) -> None:
        obj.not_negative('revision')

    def check_create(self, obj: Field) -> None:
        data = obj['data']
        if not isinstance(data.value, dict):
            data.required('data must be a valid JSON object' if data.given else 'data is mandatory')

    def check_update(self, obj: Field) -> None:
        data = obj['data']
        if data.value != data.old:
            data.invalid(IMMUTABLE)


def _controller(obj: Obj, _now: datetime) -> str:
    owner = controller_of(obj)
    if owner is None:
        return NONE
    group, slash, _ = str(owner.get('apiVersion', '')).partition('/')
    kind = str(owner.get('kind', '')).lower()
    return f'{kind}.{group}/{owner.get("name")}' if slash else f'{kind}/{owner.get("name")}'


KIND = Kind(
    resource=Resource('apps', 'v1', 'controllerrevisions', 'ControllerRevision'),
    strategy=ControllerRevisionStrategy(),
    columns=(
        PrinterColumn('Controller', _controller, description='Whose revision it is.'),
        PrinterColumn('Revision', number('revision'), description='Its number.'),
        AGE,
    ),
)
