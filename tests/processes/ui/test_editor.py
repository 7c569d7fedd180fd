"""Editing objects in the dashboard. Any error in the browser's console fails a test."""

import re

import pytest
from playwright.sync_api import Dialog, Page, expect

from kclient.blocking.http import Http
from tests.support.clusters import LocalCluster
from tests.support.ui.steps import MERGE, SHOP, Visit, button, expected, go, retype, see, write_all

pytestmark = pytest.mark.needs('chromium')


def test_an_edit_keeps_other_changes_and_reports_conflicts(visit: Visit, link: str, api: Http) -> None:
    path = f'{SHOP}/configmaps/settings'
    page = visit(link)
    go(page, 'configmaps?open=configmaps/shop/settings&tab=yaml')
    retype(page, 'CURRENCY', 'CURRENCY: CHF')
    api.call('PATCH', path, body={'data': {'OPEN': 'no'}}, headers=MERGE)
    button(page, 'Save').click()
    see(page, re.compile('CHF.*OPEN: "no"'))
    assert api.get(path)['data'] == {'CURRENCY': 'CHF', 'OPEN': 'no', 'SINCE': '2020-01-01'}

    retype(page, 'CURRENCY', 'CURRENCY: USD')
    api.call('PATCH', path, body={'data': {'CURRENCY': 'JPY'}}, headers=MERGE)
    with page.expect_event('dialog') as asked:
        page.evaluate('setTimeout(() => { location.hash = "#/pods" })')
    asked.value.dismiss()
    button(page, 'Save').click()
    see(page, 'data.CURRENCY: changed on the server')
    button(page, 'Discard').click()
    see(page, 'CURRENCY: JPY')

    go(page, 'secrets?open=secrets/shop/database')
    see(page, '••••')
    button(page, 'Edit').click()
    expect(page.get_by_label('Value')).to_have_value('sésame')
    page.get_by_label('Value').fill('ö')
    button(page, 'Save').click()
    see(page, 'Saved password')
    assert api.get(f'{SHOP}/secrets/database')['data'] == {'password': 'w7Y='}


def open_config_map(page: Page, api: Http, data: dict[str, str], view: str) -> str:
    """Create a ConfigMap, open it in the dashboard, and return its path."""
    body = {'metadata': {'generateName': 'edited-'}, 'data': data}
    name = api.call('POST', f'{SHOP}/configmaps', body=body)['metadata']['name']
    go(page, f'{view}&open=configmaps/shop/{name}')
    return f'{SHOP}/configmaps/{name}'


HOLD = """held => {
    const real = fetch, gate = new Promise(open => { window.release = open });
    window.fetch = async (url, init) => { if ((init.method ?? 'GET') === held) await gate; return real(url, init) };
}"""
WARNS_ON_LEAVING = "!dispatchEvent(new Event('beforeunload', {cancelable: true}))"


def test_the_editor_loses_no_edit(visit: Visit, link: str, api: Http) -> None:
    page = visit(link)
    path = open_config_map(page, api, {'constructor': 'x', 'size': 'small'}, 'configmaps?tab=yaml')
    retype(page, 'constructor', 'colour: red')
    page.evaluate(HOLD, 'PATCH')
    button(page, 'Save').click()
    retype(page, 'size: ', 'size: large')
    see(page, 'size: large')
    page.evaluate('release()')
    see(page, 'Saved ConfigMap')
    with page.expect_response(lambda response: response.request.method == 'PATCH'):
        button(page, 'Save').click()
    assert api.get(path)['data'] == {'colour': 'red', 'size': 'large'}


def test_a_second_editor_does_not_hide_unsaved_changes(visit: Visit, link: str, api: Http) -> None:
    page = visit(link)
    path = open_config_map(page, api, {'size': 'small'}, 'create?tab=yaml')
    see(page, 'size: small')
    page.get_by_role('main').get_by_role('textbox', name='YAML').press('#')
    see(page, 'Unsaved changes')
    api.call('PUT', path, body=api.get(path) | {'data': {'size': 'large'}})
    see(page, 'size: large')
    assert page.evaluate(WARNS_ON_LEAVING)


def test_a_late_answer_leaves_the_next_dialog_open(visit: Visit, link: str, api: Http) -> None:
    page = visit(link)
    path = open_config_map(page, api, {'file': 'a\r\nb'}, 'configmaps?tab=summary')
    button(page, 'Edit').click()
    # The second dialog opens before the first write.
    for typed, held, message in (('a\nc', 'PATCH', 'Saved file'), ('a\nd', 'GET', 'data.file: changed on the server')):
        page.evaluate(HOLD, held)
        page.get_by_label('Value').fill(typed)
        for name in ('Save', 'Cancel', 'Edit'):
            button(page, name).click()
        page.evaluate('release()')
        see(page, message)
        assert (page.get_by_role('dialog').count(), api.get(path)['data']) == (1, {'file': 'a\r\nc'})


def test_the_editor_names_the_line_of_each_mistake(visit: Visit, link: str, console: list[str]) -> None:
    page = visit(link)
    go(page, 'create')
    for old, new, message in (
        ('replicas: 2', 'replicas: two', 'Line 6 spec.replicas: expected int32, not string'),
        ('image: nginx', 'imag: nginx', 'Line 15 spec.template.spec.containers[0].imag: unknown field'),
        ('containerPort', '- containerPort: 99999', 'Line 17 spec.template.spec.containers[0].ports[0]'),
        ('name: hello', 'name: a: b', 'Line 4 mapping values are not allowed'),
        ('replicas: 2', 'replicas: 99999999999', 'Line 6 spec.replicas: expected int32, not number 99999999999'),
        ('name: web', '- name: Web', 'Line 14 spec.template.spec.containers[0].name: Invalid value'),
        ('name: hello', 'name: 1.10', 'Line 4 metadata.name: text is expected, not float; put it in quotes'),
        ('replicas: 2', 'selector: {}', 'Line 7 key "selector" is repeated'),
        ('kind:', 'kind: Deploy', 'The cluster has no kind Deploy in apps/v1.'),
    ):
        retype(page, old, new)
        button(page, 'Check').click()
        expect(page.get_by_role('alert')).to_contain_text(message)
        button(page, 'Discard').click()
    expected(console, 'status of (400|422)')


def test_a_conflict_can_be_overwritten_but_only_in_the_values_that_were_reported(
    visit: Visit, link: str, api: Http
) -> None:
    page = visit(link)
    path = open_config_map(page, api, {'size': 'small', 'colour': 'red'}, 'configmaps?tab=yaml')
    retype(page, 'size: ', 'size: mine')
    retype(page, 'colour: ', 'colour: mine')
    for key, verb in (('size', 'Save'), ('colour', 'Overwrite')):
        api.call('PATCH', path, body={'data': {key: 'theirs'}}, headers=MERGE)
        button(page, verb).click()
        expect(page.get_by_role('alert')).to_contain_text(f'data.{key}: changed on the server')
    assert api.get(path)['data'] == {'size': 'theirs', 'colour': 'theirs'}
    button(page, 'Overwrite').click()
    see(page, 'Saved ConfigMap')
    assert api.get(path)['data'] == {'size': 'mine', 'colour': 'mine'}


def test_the_editor_claims_no_save_of_what_the_server_does_not_store(
    visit: Visit, link: str, api: Http, console: list[str]
) -> None:
    path = f'{SHOP}/services/web'
    before = api.get(path)
    page = visit(link)
    go(page, 'services?open=services/shop/web&tab=yaml')
    button(page, 'Show status').click()
    retype(page, 'loadBalancer', 'typed: here')
    see(page, 'Hide the status to edit.')
    expect(page.locator('.editor')).not_to_contain_text('typed')
    expect(button(page, 'Save')).to_have_count(0)
    button(page, 'Show status').click()
    button(page, 'Save').wait_for()
    for old, new, message in (
        ('kind: Service', 'kind: Service\nstatus: {conditions: []}', 'Line 3 status: only the cluster writes'),
        ('name: web', 'name: web\n  uid: other', 'metadata.uid: only the cluster writes'),
        ('kind: Service', 'kind: Service\n---\napiVersion: v1\nkind: Service', 'must hold this one object'),
        ('- port: ', '- port: 99999999999', 'spec.ports.port: expected int32, not number 99999999999'),
    ):
        retype(page, old, new)
        button(page, 'Save').click()
        expect(page.get_by_role('alert')).to_contain_text(message)
        button(page, 'Discard').click()
    retype(page, 'sessionAffinity', '')  # the default comes back
    button(page, 'Save').click()
    see(page, 'Nothing was saved')
    see(page, 'sessionAffinity: None')
    assert api.get(path) == before
    expected(console, 'status of 422')


def test_the_dialog_of_a_value_asks_before_it_drops_text_and_can_always_save(
    visit: Visit, link: str, api: Http
) -> None:
    questions = []

    def keep(question: Dialog) -> None:
        questions.append(question.message)
        question.dismiss()

    page = visit(link)
    page.on('dialog', keep)
    path = open_config_map(page, api, {'file': 'a\r\nb\nc\rd'}, 'configmaps?tab=summary')
    button(page, 'Edit').click()
    page.keyboard.press('Escape')
    expect(page.get_by_role('dialog')).to_have_count(0)
    button(page, 'Edit').click()
    page.get_by_label('Value').press('Control+End')
    page.keyboard.type('!')
    page.mouse.click(5, 5)
    for _ in range(3):
        page.keyboard.press('Escape')
        expect(page.get_by_label('Value')).to_be_visible()
    assert questions == ['Discard your changes?'] * 4
    assert page.evaluate(WARNS_ON_LEAVING)
    api.call('PATCH', path, body={'metadata': {'labels': {'a': 'b'}}}, headers=MERGE)
    button(page, 'Save').click()
    see(page, 'Saved file')
    assert api.get(path)['data'] == {'file': 'a\r\nb\nc\rd!'}
    assert not page.evaluate(WARNS_ON_LEAVING)

    see(page, 'd!')
    button(page, 'Edit').click()
    page.get_by_label('Value').fill('mine')
    api.call('PATCH', path, body={'data': {'file': 'theirs'}}, headers=MERGE)
    button(page, 'Save').click()
    see(page, 'data.file: changed on the server')
    page.evaluate(HOLD, 'PATCH')
    button(page, 'Overwrite').click()
    page.get_by_label('Value').fill('typed on')
    with page.expect_response(lambda response: response.request.method == 'PATCH'):
        page.evaluate('release()')
    assert api.get(path)['data'] == {'file': 'mine'}
    button(page, 'Save').click()
    expect(page.get_by_role('dialog')).to_have_count(0)
    assert api.get(path)['data'] == {'file': 'typed on'}

    button(page, 'Edit').click()
    page.get_by_label('Value').fill('unwanted')
    page.remove_listener('dialog', keep)
    page.once('dialog', lambda question: question.accept())
    page.keyboard.press('Escape')
    expect(page.get_by_role('dialog')).to_have_count(0)


DEPENDENT = """\
{apiVersion: v1, kind: Namespace, metadata: {name: fresh}}
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: dot, namespace: fresh}, data: {DIR: ., POWER: e5}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tags.fresh.example}
spec:
  group: fresh.example
  scope: Cluster
  names: {plural: tags, kind: Tag}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
{apiVersion: fresh.example/v1, kind: Tag, metadata: {generateName: t-}, id: 1234567890123456789}
---
{apiVersion: fresh.example/v1, kind: Tag, metadata: {generateName: t-}, id: 1234567890123456789}
"""


def test_check_and_create_agree_and_store_what_was_typed(
    visit: Visit, link: str, api: Http, console: list[str]
) -> None:
    page = visit(link)
    go(page, 'create')
    write_all(page, DEPENDENT.replace('namespace: fresh', 'namespace: fres'))
    for verb in ('Check', 'Create'):
        button(page, verb).click()
        expect(page.get_by_role('alert')).to_contain_text('Line 6 namespaces "fres" not found')
    see(page, 'Created Namespace fresh')
    write_all(page, DEPENDENT.replace('fresh}', 'newer}'))
    button(page, 'Check').click()
    see(page, '3 objects cannot be checked until the earlier ones exist')
    write_all(page, '---\n{apiVersion: v1, kind: Namespace, metadata: {name: twice}}\n' * 2)
    button(page, 'Check').click()
    expect(page.get_by_role('alert')).to_contain_text('Line 4 The text has Namespace twice more than once.')
    write_all(page, DEPENDENT)
    button(page, 'Create').click()
    expect(page.get_by_role('heading', name='Tags')).to_be_visible()
    assert api.get('/api/v1/namespaces/fresh/configmaps/dot')['data'] == {'DIR': '.', 'POWER': 'e5'}
    assert [tag['id'] for tag in api.get('/apis/fresh.example/v1/tags')['items']] == [1234567890123456789] * 2
    expected(console, 'status of 404')


def test_the_example_can_be_created_beside_the_example_application(
    visit: Visit, link: str, api: Http, shop: LocalCluster
) -> None:
    shop.kctl('create', 'deployment', 'hello', '--image=nginx', '--replicas=0')
    page = visit(link)
    go(page, 'create')
    button(page, 'Create').click()
    see(page, 'Created Deployment hello-')
    assert len(api.get('/apis/apps/v1/namespaces/default/deployments')['items']) == 2
