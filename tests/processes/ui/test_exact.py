"""The dashboard stores exactly what the user typed, and shows and sends numbers with all their digits."""

import json
import random
from typing import Any

import pytest
from playwright.sync_api import expect

from kclient.blocking import manifests
from kclient.blocking.http import Http
from kcore.meta.objects import Obj
from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster
from tests.support.paths import ROOT
from tests.support.ui import awkward
from tests.support.ui.edits import check_one_edit, fields
from tests.support.ui.steps import MERGE, Visit, act, button, go, open_tab, retype, see

pytestmark = pytest.mark.needs('chromium')

COUPONS = '/apis/shop.example/v1/namespaces/shop/coupons'
DEPLOYMENTS = '/apis/apps/v1/namespaces/shop/deployments'
SCRIPT = '#!/bin/sh\necho first line of the script\n \necho second\n  '


def coupon(name: str, spec: Any) -> Obj:
    return {'apiVersion': 'shop.example/v1', 'kind': 'Coupon', 'metadata': {'name': name}, 'spec': spec}


@pytest.mark.parametrize('seed', [1, 2])
def test_one_edit_of_a_generated_object_changes_one_value(visit: Visit, link: str, api: Http, seed: int) -> None:
    rng = random.Random(seed)
    page = visit(link)
    for index, typed in enumerate(awkward.TYPED[seed % 2 :: 2]):
        name = f'generated-{seed}-{index}'
        spec = {'map': awkward.mapping(rng, 2, 6), 'list': [awkward.mapping(rng, 2, 6), 'last']}
        stored = api.call('POST', COUPONS, body=coupon(name, spec))
        field, _ = rng.choice(list(fields(stored['spec'], ('spec',))))
        check_one_edit(page, api, 'coupons.shop.example', f'{COUPONS}/{name}', (field, typed))


def test_one_edit_of_a_published_definition_changes_one_value(visit: Visit, link: str, api: Http) -> None:
    rng = random.Random(1)
    page = visit(link)
    definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
    for file in sorted(ROOT.glob('examples/operators/*/deploy/crd.yaml')):
        (manifest,) = manifests.read([str(file)])
        path = f'{definitions}/{api.call("POST", definitions, body=manifest.obj)["metadata"]["name"]}'
        until_sync(lambda path=path: 'Established' in str(api.get(path)['status']))
        types = [field for field, value in fields(api.get(path)) if field[-1] == 'type' and value == 'string']
        edit = (rng.choice([field for field in types if 'properties' in field]), 'boolean')
        check_one_edit(page, api, 'customresourcedefinitions.apiextensions.k8s.io', path, edit)


def test_a_typed_value_is_stored_as_kctl_apply_stores_it(
    visit: Visit, link: str, api: Http, shop: LocalCluster
) -> None:
    typed = ''.join(f'\n  key{index}: {scalar}' for index, scalar in enumerate((*awkward.TYPED, 'null')))
    api.call('POST', COUPONS, body=coupon('typed', {'old': 1, f'key{len(awkward.TYPED)}': 'removed by null'}))
    text = (
        f'apiVersion: shop.example/v1\nkind: Coupon\nmetadata: {{name: typed, namespace: shop}}\nspec:\n  old: 1{typed}'
    )
    applied = shop.kctl('apply', '--dry-run=server', '-o', 'json', '-f', '-', stdin=text)
    page = visit(link)
    go(page, 'store?open=coupons.shop.example/shop/typed&tab=yaml')
    retype(page, 'removed by null', typed)
    button(page, 'Save').click()
    see(page, 'Saved Coupon typed')
    assert api.get(f'{COUPONS}/typed')['spec'] == json.loads(applied.stdout)['spec']


def test_a_large_number_keeps_its_digits_in_every_view(visit: Visit, link: str, api: Http) -> None:
    number = 1234567890123456789
    api.call('POST', COUPONS, body=coupon('large', {'channels': [{'id': number, 'none': None, 'title': 'old'}]}))
    page = visit(link)
    go(page, 'coupons.shop.example?open=coupons.shop.example/shop/large&tab=yaml')
    see(page, f'id: {number}')
    retype(page, 'title: ', 'title: new')
    button(page, 'Save').click()
    see(page, 'Saved Coupon large')
    assert api.get(f'{COUPONS}/large')['spec'] == {'channels': [{'id': number, 'none': None, 'title': 'new'}]}
    open_tab(page, 'History')
    see(page, 'Recorded since')
    api.call('PATCH', f'{COUPONS}/large', body={'spec': {'serial': number + 2}}, headers=MERGE)
    expect(page.locator('.diff ins').first).to_have_text(f'+ {number + 2}')
    expect(page.locator('main tr', has_text='large')).to_contain_text(str(number + 2))


def test_a_deployment_keeps_its_scripts_and_numbers_through_edits_and_a_rollback(
    visit: Visit, link: str, api: Http
) -> None:
    values = (SCRIPT, ' \n', 'a\r\n \nb', '\x1b[31mred\n \n', 'to-dot', 'to-power')
    spec = {
        'containers': [
            {'name': 'c', 'image': 'busybox', 'env': [{'name': f'V{i}', 'value': v} for i, v in enumerate(values)]}
        ],
        'tolerations': [{'key': 'old', 'effect': 'NoExecute', 'tolerationSeconds': 2**53 + 1}],
    }
    labels = {'app': 'exact'}
    template = {'metadata': {'labels': labels}, 'spec': spec}
    body = {'metadata': {'name': 'exact'}, 'spec': {'replicas': 0, 'selector': {'matchLabels': labels}}}
    body['spec']['template'] = template
    before = api.call('POST', DEPLOYMENTS, body=body)['spec']['template']
    page = visit(link, viewport={'width': 1440, 'height': 1600})
    go(page, 'store?open=deployments.apps/shop/exact&tab=yaml')
    wanted = json.dumps(before)
    for old, new in (('old', 'new'), ('busybox', 'nginx'), ('to-dot', '.'), ('to-power', '1234e567')):
        line = page.locator('.cm-line', has_text=f': {old}').inner_text().strip()
        retype(page, f': {old}', line.replace(old, new))
        wanted = wanted.replace(f'"{old}"', f'"{new}"')
    button(page, 'Save').click()
    see(page, 'Saved Deployment exact')
    assert api.get(f'{DEPLOYMENTS}/exact')['spec']['template'] == json.loads(wanted)
    act(page, 'Roll back')
    assert api.get(f'{DEPLOYMENTS}/exact')['spec']['template'] == before
