"""Labels of the request metrics. The expected values are those that kube-apiserver 1.33.4 exports."""

import asyncio
import itertools
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from kcore.buckets import Buckets
from tests.support.kapi.fixtures import fill_in_flight

MAPS = '/api/v1/namespaces/default/configmaps'


async def series(api: Any, name: str, *labels: str) -> dict[tuple[str, ...], float]:
    lines = [line for line in (await api.get('/metrics')).text.splitlines() if line.startswith(name + '{')]
    samples = (s for family in text_string_to_metric_families('\n'.join(lines)) for s in family.samples)
    return {tuple(s.labels[label] for label in labels): s.value for s in samples}


async def test_requests_have_upstreams_verbs_and_scopes(api: Any) -> None:
    obj = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'a'}}
    await api.post(f'{MAPS}?dryRun=All', obj)
    await api.patch(f'{MAPS}/a?fieldManager=m', obj, 'apply-patch')
    await api.put(f'{MAPS}/a', obj)
    await api.patch(f'{MAPS}/a', {})
    for path in (f'{MAPS}/a', MAPS, '/api/v1/configmaps', '/api/v1/namespaces/default/pods/x/log', f'{MAPS}/a/made-up'):
        await api.get(path)
    await api.delete(MAPS)
    counted = await series(api, 'apiserver_request_total', 'verb', 'scope', 'subresource', 'dry_run', 'code')
    assert counted == {
        ('POST', 'resource', '', 'All', '201'): 1,
        ('APPLY', 'resource', '', '', '201'): 1,
        ('PUT', 'resource', '', '', '200'): 1,
        ('PATCH', 'resource', '', '', '200'): 1,
        ('GET', 'resource', '', '', '200'): 1,
        ('LIST', 'namespace', '', '', '200'): 1,
        ('LIST', 'cluster', '', '', '200'): 1,
        ('CONNECT', 'resource', 'log', '', '404'): 1,
        ('GET', '', '', '', '404'): 1,
        ('DELETE', 'namespace', '', '', '200'): 1,
    }
    buckets = await series(api, 'apiserver_request_sli_duration_seconds_bucket', 'verb', 'scope', 'le')
    assert {(*key[:2], le) for key in counted for le in ('1', '5', '30')} <= buckets.keys()


async def test_rejections_open_watches_objects_and_certificates_are_counted(world: Any, api: Any) -> None:
    fill_in_flight(world.server, 'POST')
    await api.post(MAPS, {})
    assert await series(api, 'apiserver_request_terminations_total', 'resource', 'code') == {('configmaps', '429'): 1}
    async with api.watch(f'{MAPS}?watch=1'):
        assert await series(api, 'apiserver_longrunning_requests', 'verb', 'scope') == {('WATCH', 'namespace'): 1}
    assert (await series(api, 'apiserver_storage_objects', 'resource'))['namespaces',] == 4
    left = await series(api, 'apiserver_client_certificate_expiration_seconds_bucket', 'le')
    assert (left['43200',], left['86400',]) == (0, 6), 'the certificate of these six requests ends in a day'


async def test_requests_go_on_and_add_series_while_a_scrape_collects(world, api, monkeypatch):
    def observe(resource):
        labels = ('GET', 'example.com', 'v1', resource, '', 'resource', 'apiserver')
        world.server.metrics.observe(labels, 200, dry_run='', seconds=0.1, queued_s=0)

    def form_beside_a_request(buckets):
        events.append('histogram')
        loop.call_soon(events.append, 'turn')
        loop.call_soon(observe, 'late')
        return form(buckets)

    for number in range(50):
        observe(f'r{number}')
    events = []
    loop = asyncio.get_running_loop()
    form = Buckets.form
    monkeypatch.setattr(Buckets, 'form', form_beside_a_request)
    counts = await series(api, 'apiserver_request_sli_duration_seconds_count', 'resource')
    assert events.count('histogram') >= 100
    assert max(len(list(run)) for _, run in itertools.groupby(events)) <= 8
    assert counts.keys() == {('late',), *((f'r{number}',) for number in range(50))}
