"""PodMetrics: what each container of a pod uses."""

from dataclasses import replace
from datetime import datetime
from functools import reduce

from kapi.kinds.metrics.nodemetrics import WINDOW
from kapi.registry.kind import Kind, PrinterColumn
from kcore.features import ungated
from kcore.meta import quantity
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


def _used(name: str) -> PrinterColumn:
    def cell(obj: Obj, _now: datetime) -> str:
        parts = [str(c['usage'][name]) for c in obj.get('containers') or () if name in c.get('usage', {})]
        return reduce(quantity.add, parts, '0')

    return PrinterColumn(name, cell, format='quantity')


KIND = Kind(
    resource=Resource('metrics.k8s.io', 'v1beta1', 'pods', 'PodMetrics'),
    verbs=('get', 'list'),
    columns=(_used('cpu'), _used('memory'), WINDOW),
)
V1 = replace(KIND, resource=replace(KIND.resource, version='v1'), gate=ungated.METRICS_API_V1)
