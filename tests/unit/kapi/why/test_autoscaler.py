"""What `kctl why` says about an autoscaler and its metrics."""

import pytest

from kapi.history.changes import Ref
from kapi.why.workloads import autoscaler
from kcore.meta.gvk import Resource

WEB = Ref(Resource('autoscaling', 'v2', 'horizontalpodautoscalers', 'HorizontalPodAutoscaler'), 'shop', 'web')


async def finding(spec, status):
    [found] = [found async for found in autoscaler(None, WEB, {'spec': {'maxReplicas': 5, **spec}, 'status': status})]
    return found


@pytest.mark.parametrize(('kind', 'field', 'naming', 'measure', 'line'), [
    ('Resource', 'resource', {'name': 'cpu'}, 'averageUtilization', 'cpu is at 90%, and its target is 50%'),
    ('ContainerResource', 'containerResource', {'name': 'cpu'}, 'averageValue', 'cpu is at 90, and its target is 50'),
    ('External', 'external', {'metric': {'name': 'queue'}}, 'value', 'queue is at 90, and its target is 50'),
])  # fmt: skip
async def test_each_measured_metric_is_shown_beside_its_target(*, kind, field, naming, measure, line):
    spec = {'metrics': [{'type': kind, field: {**naming, 'target': {'type': 'Any', measure: 50}}}]}
    current = {'averageValue': 7, measure: 90}
    measured = await finding(spec, {'currentMetrics': [{'type': kind, field: {**naming, 'current': current}}]})
    assert measured.details == [f'The metric {line}.']
    assert (await finding(spec, {'currentMetrics': [{'type': ''}]})).details == []
    assert (await finding(spec, {})).details == []
