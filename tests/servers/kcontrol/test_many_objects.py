"""A manager beside many objects: what it caches, what a small change costs, and whether it lets other tasks run."""

import asyncio
from collections import Counter

import pytest

from kclient.api import Client
from kcontrol import paging
from kcontrol import runner as running
from kcontrol.controllers.namespace import reconcile as namespaces
from kcontrol.controllers.resourcequota import plan
from kcontrol.controllers.statefulset import reconcile as stateful_sets
from kcontrol.kinds import RESOURCEQUOTAS, STATEFULSETS
from kcore import pacing
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, PODS, SECRETS, SERVICEACCOUNTS
from kcore.meta.lastapplied import LAST_APPLIED
from kcore.meta.objects import status_of
from tests.support.kapi.iterations import calls_by_iteration
from tests.support.kcontrol.workloads import workload


def meta(name, **more):
    return {'name': name, 'namespace': 'default', **more}


def pod(name, cpu='100m', **spec):
    container = {'name': 'c', 'image': 'x', 'resources': {'requests': {'cpu': cpu}}}
    return {'metadata': meta(name), 'spec': {'containers': [container], **spec}}


def quota_uses(admin, **wanted):
    async def ask():
        used = status_of(await admin.get(RESOURCEQUOTAS, 'q', 'default')).get('used', {})
        return wanted.items() <= used.items()

    return ask


async def test_no_cache_has_the_data_of_ordinary_secrets_and_config_maps(admin, controllers, until):
    marker = 'dW5yZWFk'
    for resource in (SECRETS, CONFIGMAPS):
        applied = meta('mine', annotations={LAST_APPLIED: marker})
        await admin.create(resource, {'metadata': applied, 'data': {'key': marker}})
    await admin.create(RESOURCEQUOTAS, {'metadata': meta('q'), 'spec': {'hard': {'secrets': '9', 'configmaps': '9'}}})
    runner = await controllers()
    await until(quota_uses(admin, secrets='1'))
    cached = [obj for informer in runner._informers for obj in informer.store.list()]
    assert sum(obj['metadata']['name'] == 'mine' for obj in cached) == 2
    assert marker not in str(cached)


async def test_a_quota_counts_only_the_pod_that_has_changed(admin, controllers, until, monkeypatch):
    await admin.create(SERVICEACCOUNTS, {'metadata': meta('default')})
    for number in range(10):
        await admin.create(PODS, pod(f'p{number}'))
    await admin.create(RESOURCEQUOTAS, {'metadata': meta('q'), 'spec': {'hard': {'pods': '99', 'cpu': '99'}}})
    await controllers('resourcequota')
    await until(quota_uses(admin, pods='10', cpu='1'))
    counted = set()
    usage_of = plan.usage_of

    def noting(resource, obj, extended):
        counted.add(obj['metadata']['name'])
        return usage_of(resource, obj, extended)

    monkeypatch.setattr(plan, 'usage_of', noting)
    await admin.create(PODS, pod('new', cpu='2'))
    await admin.delete(PODS, 'p0', 'default')
    await admin.patch(PODS, 'p1', {'status': {'phase': 'Succeeded'}}, 'default', subresource='status')
    await until(quota_uses(admin, pods='9', cpu='2800m'))
    assert counted == {'new', 'p1'}


async def test_a_quota_with_new_limits_is_counted_anew(admin, controllers, until):
    await admin.create(SERVICEACCOUNTS, {'metadata': meta('default')})
    await admin.create(PODS, pod('p'))
    await admin.create(RESOURCEQUOTAS, {'metadata': meta('q'), 'spec': {'hard': {'pods': '9'}}})
    await controllers('resourcequota')
    await until(quota_uses(admin, pods='1'))
    await admin.patch(RESOURCEQUOTAS, 'q', {'spec': {'hard': {'cpu': '1'}}}, 'default')
    await until(quota_uses(admin, pods='1', cpu='100m'))


@pytest.mark.parametrize(('count', 'objects'), [(4 * running.BACKLOG, 0), (4, 2_000)], ids=['many', 'large'])
async def test_a_manager_pauses_between_reconciles_that_write_nothing(
    admin, plane, until, monkeypatch, *, count, objects
):
    for number in range(count):
        await admin.create(RESOURCEQUOTAS, {'metadata': meta(f'q{number}')})
    turn = 0
    reconciles = Counter()

    def next_turn():
        nonlocal turn
        turn += 1

    async def reconcile(declared, ctx, key):
        asyncio.get_running_loop().call_soon(next_turn)
        reconciles[turn] += 1
        ctx.pace(key, objects)

    monkeypatch.setattr(running, '_reconcile', reconcile)
    await plane.controllers('resourcequota')
    await until(lambda: reconciles.total() == count)
    assert max(reconciles.values()) <= count // 2


async def test_the_deletion_of_a_namespace_reads_only_metadata_in_pages(admin, controllers, until, monkeypatch):
    monkeypatch.setattr(paging, 'PAGE', 2)
    await admin.create(NAMESPACES, {'metadata': {'name': 'full'}})
    for name in 'abcde':
        held = meta(name, namespace='full', finalizers=['example.com/hold'])
        await admin.create(SECRETS, {'metadata': held, 'data': {'key': 'dW5yZWFk'}})
    responses = []
    send = Client._json

    async def noting(client, method, path, **options):
        response = await send(client, method, path, **options)
        if path.endswith('/secrets'):
            responses.append(response['items'])
        return response

    async def reports_all():
        return 'example.com/hold in 5 resource instances' in str(await admin.get(NAMESPACES, 'full'))

    monkeypatch.setattr(Client, '_json', noting)
    await controllers('namespace')
    await admin.delete(NAMESPACES, 'full')
    await until(reports_all)
    assert max(map(len, responses)) == 2
    assert 'dW5yZWFk' not in str(responses)


async def test_a_stateful_set_pauses_while_it_makes_and_checks_its_pods(admin, controllers, until, monkeypatch):
    monkeypatch.setattr(pacing, 'TURN_ROWS', 1)
    made = calls_by_iteration(monkeypatch, stateful_sets, 'pod_for')
    checked = calls_by_iteration(monkeypatch, stateful_sets, 'claim_templates')
    await admin.create(SERVICEACCOUNTS, {'metadata': meta('default')})
    spec = workload('db', replicas=4, podManagementPolicy='Parallel')
    await admin.create(STATEFULSETS, {'metadata': meta('db'), 'spec': spec})
    await controllers('statefulset')
    await until(lambda: sum(map(len, checked)) >= 4)
    assert max(map(len, made)) <= 2
    assert max(map(len, checked)) <= 2


async def test_ten_namespaces_are_emptied_at_once(admin, controllers, until, monkeypatch):
    begun = set()

    async def empty_slowly(ctx, resource, namespace, **_):
        begun.add(namespace['metadata']['name'])
        await asyncio.Future()

    monkeypatch.setattr(namespaces, '_empty', empty_slowly)
    await controllers('namespace')
    names = {f'n{number}' for number in range(10)}
    for name in sorted(names):
        await admin.create(NAMESPACES, {'metadata': {'name': name}})
        await admin.delete(NAMESPACES, name)
    await until(lambda: begun == names)
