"""NodeMetrics: what a node uses."""

from dataclasses import replace
from datetime import datetime

from kapi.registry.kind import Kind, PrinterColumn
from kcore.features import ungated
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


def used(name: str) -> PrinterColumn:
    def cell(obj: Obj, _now: datetime) -> str:
        return str((obj.get('usage') or {}).get(name) or '0')

    return PrinterColumn(name, cell, format='quantity')


WINDOW = PrinterColumn('Window', 'window', format='duration')
KIND = Kind(
    resource=Resource('metrics.k8s.io', 'v1beta1', 'nodes', 'NodeMetrics', namespaced=False),
    verbs=('get', 'list'),
    columns=(used('cpu'), used('memory'), WINDOW),
)
V1 = replace(KIND, resource=replace(KIND.resource, version='v1'), gate=ungated.METRICS_API_V1)
