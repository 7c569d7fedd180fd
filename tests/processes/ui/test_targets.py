"""An action of the dashboard reaches the object or container that the user chose, and says what has happened."""

import re

import pytest
from playwright.sync_api import Page, expect

from kclient.blocking.http import Http
from kcore.meta.objects import Obj
from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster
from tests.support.ui.steps import MERGE, SHOP, Visit, act, button, expected, go, open_tab, retype, see

pytestmark = pytest.mark.needs('chromium')

APPS = '/apis/apps/v1/namespaces/shop'
CHANGED = ('replicas', 'copies', 'template', 'unschedulable')
REPLACED = 'was deleted, and another one has its name now'


def pod_spec(**scripts: str) -> Obj:
    containers = [{'name': name, 'image': 'busybox', 'command': ['sh', '-c', text]} for name, text in scripts.items()]
    return {'terminationGracePeriodSeconds': 0, 'containers': containers}


def workload(name: str, replicas: int = 0) -> Obj:
    template = {'metadata': {'labels': {'app': name}}, 'spec': pod_spec(main='sleep 999')}
    spec = {'replicas': replicas, 'selector': {'matchLabels': {'app': name}}, 'template': template}
    return {'metadata': {'name': name}, 'spec': spec}


def create_again(api: Http, collection: str, body: Obj) -> Obj:
    api.call('DELETE', f'{collection}/{body["metadata"]["name"]}')
    return api.call('POST', collection, body=body)


def confirm(page: Page, verb: str) -> None:
    button(page.get_by_role('dialog'), verb).click()


@pytest.mark.parametrize(
    ('resource', 'collection', 'body', 'verbs'),
    [
        ('deployments.apps/shop', f'{APPS}/deployments', workload('again'), ('Scale', 'Restart', 'Delete')),
        ('nodes/', '/api/v1/nodes', {'metadata': {'name': 'again'}}, ('Cordon',)),
        (
            'coupons.shop.example/shop',
            '/apis/shop.example/v1/namespaces/shop/coupons',
            {'apiVersion': 'shop.example/v1', 'kind': 'Coupon', 'metadata': {'name': 'again'}, 'spec': {'copies': 0}},
            ('Scale',),
        ),
    ],
    ids=['deployment', 'node', 'custom'],
)
def test_a_dialog_does_not_act_on_a_new_object_of_the_same_name(
    visit: Visit,
    link: str,
    api: Http,
    console: list[str],
    *,
    resource: str,
    collection: str,
    body: Obj,
    verbs: tuple[str, ...],
) -> None:
    api.call('POST', collection, body=body)
    for verb in verbs:
        page = visit(link)
        go(page, f'store?open={resource}/again&tab=events')
        button(page, verb).click()
        if verb == 'Scale':
            page.get_by_label('Replicas').fill('3')
        new = create_again(api, collection, body)
        confirm(page, verb)
        expect(page.get_by_role('alert')).to_contain_text(REPLACED)
        see(page, 'This is a new one with its name.')
        stored = api.get(f'{collection}/again')
        assert stored['metadata']['uid'] == new['metadata']['uid']
        assert [stored['spec'].get(field) for field in CHANGED] == [new['spec'].get(field) for field in CHANGED]
        page.close()
    expected(console, 'status of (409|422)')


@pytest.mark.parametrize('tab', ['yaml', 'summary'])
def test_an_edit_is_not_saved_to_a_new_object_of_the_same_name(visit: Visit, link: str, api: Http, tab: str) -> None:
    body = {'metadata': {'name': tab}, 'data': {'size': 'small'}}
    api.call('POST', f'{SHOP}/configmaps', body=body)
    page = visit(link)
    go(page, f'store?open=configmaps/shop/{tab}&tab={tab}')
    if tab == 'yaml':
        retype(page, 'size: ', 'size: large')
    else:
        button(page, 'Edit').click()
        page.get_by_label('Value').fill('large')
    new = create_again(api, f'{SHOP}/configmaps', body)
    see(page, 'This is a new one with its name.')
    button(page, 'Save').click()
    expect(page.get_by_role('alert')).to_contain_text(REPLACED)
    assert api.get(f'{SHOP}/configmaps/{tab}') == new


def test_reconnect_never_opens_another_container(visit: Visit, link: str, api: Http) -> None:
    spec = pod_spec(first='until [ -e /tmp/end ]; do sleep 0.1; done', second='sleep 999') | {'restartPolicy': 'Never'}
    api.call('POST', f'{SHOP}/pods', body={'metadata': {'name': 'pair'}, 'spec': spec})
    until_sync(lambda: str(api.get(f'{SHOP}/pods/pair')['status']).count("'running'") == 2)
    page = visit(link)
    shells: list[str] = []
    page.on('websocket', lambda socket: shells.extend(re.findall(r'/exec\?container=(\w+)', socket.url)))
    go(page, 'store?open=pods/shop/pair&tab=terminal')
    see(page, 'Connected')
    page.keyboard.type('exit\n')
    button(page, 'Reconnect').click()
    see(page, 'Connected')
    page.keyboard.type('touch /tmp/end; exit\n')
    see(page, 'The container first is not running.')
    expect(button(page, 'Reconnect')).to_have_count(0)
    assert shells == ['first', 'first']
    page.get_by_label('Container').select_option(label='second')
    see(page, 'Connected')
    assert shells == ['first', 'first', 'second']


@pytest.mark.parametrize('resource', ['deployments', 'statefulsets'])
def test_a_workload_has_only_the_pods_that_it_controls(visit: Visit, link: str, api: Http, resource: str) -> None:
    owner = api.call('POST', f'{SHOP}/configmaps', body={'metadata': {'name': resource}})['metadata']
    reference = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': resource, 'uid': owner['uid'], 'controller': True}
    metadata = {'name': f'unrelated-{resource}', 'labels': {'app': resource}, 'ownerReferences': [reference]}
    api.call('POST', f'{SHOP}/pods', body={'metadata': metadata, 'spec': pod_spec(main='sleep 999')})
    until_sync(lambda: api.get(f'{SHOP}/pods/unrelated-{resource}')['status']['phase'] == 'Running')
    api.call('POST', f'{APPS}/{resource}', body=workload(resource))
    page = visit(link)
    go(page, f'store?open={resource}.apps/shop/{resource}')
    for tab, text in (('Summary', 'No pods.'), ('Logs', 'No container has started'), ('Terminal', 'No container is')):
        open_tab(page, tab)
        see(page, text)
    button(page, 'Scale').click()
    page.get_by_label('Replicas').fill('99999999999')
    assert '2147483647' in page.get_by_label('Replicas').evaluate('input => input.validationMessage')
    page.get_by_label('Replicas').fill('1')
    confirm(page, 'Scale')
    see(page, 'Connected')
    expect(page.get_by_label('Container').locator('option')).to_have_text([re.compile(f'^{resource}-')])


def test_a_deletion_is_reported_as_far_as_it_has_gone(visit: Visit, link: str, api: Http) -> None:
    page = visit(link)
    held = {'name': 'held', 'finalizers': ['shop.example/hold']}
    api.call('POST', f'{SHOP}/configmaps', body={'metadata': held})
    api.call('POST', f'{SHOP}/configmaps', body={'metadata': {'name': 'free'}})
    api.call('POST', '/api/v1/namespaces', body={'metadata': {'name': 'leaving'}})
    slow = pod_spec(main='sleep 999') | {'terminationGracePeriodSeconds': 5}
    api.call('POST', f'{SHOP}/pods', body={'metadata': {'name': 'slow'}, 'spec': slow})
    until_sync(lambda: api.get(f'{SHOP}/pods/slow')['status']['phase'] == 'Running')
    for target, message in (
        ('configmaps/shop/held', 'Began to delete ConfigMap held. Finalizers remain: shop.example/hold'),
        ('configmaps/shop/free', 'Deleted ConfigMap free'),
        ('namespaces//leaving', 'Began to delete Namespace leaving. Finalizers remain: kubernetes'),
        ('pods/shop/slow', 'Began to delete Pod slow'),
        ('pods/shop/reports', 'Deleted Pod reports'),
    ):
        go(page, f'store?open={target}&tab=events')
        expect(page.locator('.drawer-head h2')).to_have_text(target.rpartition('/')[2])
        act(page, 'Delete')
        expect(page.locator('.toasts p').last).to_have_text(message)
    assert api.get(f'{SHOP}/configmaps/held')['metadata']['deletionTimestamp']


def test_a_paused_rollout_is_not_reported_as_restarted_and_rolls_back_once_resumed(
    visit: Visit, link: str, api: Http
) -> None:
    path = f'{APPS}/deployments/paused'
    first = api.call('POST', f'{APPS}/deployments', body=workload('paused'))['spec']['template']
    for change in ({'template': {'metadata': {'annotations': {'second': 'revision'}}}}, {'paused': True}):
        until_sync(lambda: (now := api.get(path))['status'].get('observedGeneration') == now['metadata']['generation'])
        api.call('PATCH', path, body={'spec': change}, headers=MERGE)
    page = visit(link)
    go(page, 'store?open=deployments.apps/shop/paused')
    act(page, 'Restart')
    see(page, 'Requested a restart of Deployment paused. Pods stay while a rollout is paused')
    button(page, 'Roll back').click()
    expect(page.get_by_label('Revision 1')).to_be_checked()
    confirm(page, 'Roll back')
    see(page, 'The rollout is paused.')
    api.call('PATCH', path, body={'spec': {'paused': False}}, headers=MERGE)
    page.get_by_label('Revision 3').wait_for()
    confirm(page, 'Roll back')
    see(page, 'Rolled paused back to revision 1')
    assert api.get(path)['spec']['template'] == first


def test_the_previous_log_is_that_of_the_latest_run_that_ended(
    visit: Visit, link: str, api: Http, shop: LocalCluster
) -> None:
    spec = pod_spec(
        main='echo x >> /runs/all; echo "run $(wc -l < /runs/all)"; until rm /runs/end; do sleep 0.1; done 2>&-'
    )
    spec['containers'][0]['volumeMounts'] = [{'name': 'runs', 'mountPath': '/runs'}]
    spec['volumes'] = [{'name': 'runs', 'emptyDir': {}}]
    api.call('POST', f'{SHOP}/pods', body={'metadata': {'name': 'runs'}, 'spec': spec})
    page = visit(link)
    go(page, 'store?open=pods/shop/runs&tab=logs')
    button(page, 'Previous').click()
    for run in (1, 2):  # the second run is followed by a back-off, in which the count of restarts stays
        until_sync(lambda run=run: f'run {run}' in shop.kctl('logs', '-n', 'shop', 'runs', check=False).stdout)
        shop.kctl('exec', '-n', 'shop', 'runs', '--', 'touch', '/runs/end', check=False)
        expect(page.get_by_role('log').locator('.lines > div')).to_have_text([re.compile(f'run {run}$')])
