"""Priority levels on a running API server: the defaults, the headers, and a full level."""

from typing import Any


async def test_default_flow_schemas_and_levels_exist_and_response_headers_name_them(world: Any, api: Any) -> None:
    group = '/apis/flowcontrol.apiserver.k8s.io/v1'
    schemas = {o['metadata']['name']: o for o in (await api.get(f'{group}/flowschemas')).json['items']}
    levels = {o['metadata']['name']: o for o in (await api.get(f'{group}/prioritylevelconfigurations')).json['items']}
    assert {'exempt', 'catch-all', 'global-default', 'system-leader-election', 'service-accounts'} <= set(schemas)
    assert {'exempt', 'catch-all', 'node-high', 'workload-low', 'leader-election'} <= set(levels)
    answer = await (await world.user('bob')).get('/apis')
    assert answer.headers['X-Kubernetes-PF-FlowSchema-UID'] == schemas['global-default']['metadata']['uid']
    assert answer.headers['X-Kubernetes-PF-PriorityLevel-UID'] == levels['global-default']['metadata']['uid']


async def test_a_full_priority_level_refuses_only_its_own_requests(world: Any, api: Any) -> None:
    group = '/apis/flowcontrol.apiserver.k8s.io/v1'
    spec = {'type': 'Limited', 'limited': {'nominalConcurrencyShares': 0, 'limitResponse': {'type': 'Reject'}}}
    await api.put(
        f'{group}/prioritylevelconfigurations/global-default', {'metadata': {'name': 'global-default'}, 'spec': spec}
    )
    await api.get(f'{group}/prioritylevelconfigurations')
    bob = await world.user('bob')
    assert (await bob.get('/apis')).status == 200
    full = world.server.fairness.levels['global-default']
    full.busy = full.limit = 1
    refused = await bob.get('/apis')
    assert (refused.status, refused.headers['Retry-After']) == (429, '1')
    assert refused.json['reason'] == 'TooManyRequests'
    cause = {'reason': 'concurrency-limit', 'message': 'all 1 seats of priority level global-default are taken'}
    assert refused.json['details'] == {'retryAfterSeconds': 1, 'causes': [cause]}
    assert refused.headers['X-Kubernetes-PF-PriorityLevel-UID'] == full.uid
    assert (await api.get('/apis')).status == 200
    metrics = (await api.get('/metrics')).text
    where = 'priority_level="global-default"'
    assert f'rejected_requests_total{{flow_schema="global-default",{where},reason="concurrency-limit"}} 1.0' in metrics
