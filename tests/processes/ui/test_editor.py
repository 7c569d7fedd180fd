"""Editing objects in the dashboard. Any error in the browser's console fails a test."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from kclient.blocking.http import Http
from tests.support.ui.steps import SHOP, Visit, button, expected, go, retype, see

pytestmark = pytest.mark.needs('chromium')


def test_an_edit_keeps_other_changes_and_reports_conflicts(visit: Visit, link: str, api: Http) -> None:
    path = f'{SHOP}/configmaps/settings'
    merge = {'Content-Type': 'application/merge-patch+json'}
    page = visit(link)
    go(page, 'configmaps?open=configmaps/shop/settings&tab=yaml')
    retype(page, 'CURRENCY', 'CURRENCY: CHF')
    api.call('PATCH', path, body={'data': {'OPEN': 'no'}}, headers=merge)
    button(page, 'Save').click()
    see(page, re.compile('CHF.*OPEN: "no"'))
    assert api.get(path)['data'] == {'CURRENCY': 'CHF', 'OPEN': 'no', 'SINCE': '2020-01-01'}

    retype(page, 'CURRENCY', 'CURRENCY: USD')
    api.call('PATCH', path, body={'data': {'CURRENCY': 'JPY'}}, headers=merge)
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


HOLD_PATCHES = """() => {
    const real = fetch, gate = new Promise(open => { window.release = open });
    window.fetch = async (url, options) => { if (options.method === 'PATCH') await gate; return real(url, options) };
}"""
WARNS_ON_LEAVING = "!dispatchEvent(new Event('beforeunload', {cancelable: true}))"


def test_the_editor_loses_no_edit(visit: Visit, link: str, api: Http) -> None:
    page = visit(link)
    path = open_config_map(page, api, {'constructor': 'x', 'size': 'small'}, 'configmaps?tab=yaml')
    retype(page, 'constructor', 'colour: red')
    page.evaluate(HOLD_PATCHES)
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


def test_a_late_answer_leaves_the_next_dialog_open(visit: Visit, link: str, api: Http, console: list[str]) -> None:
    page = visit(link)
    path = open_config_map(page, api, {'file': 'a\r\nb'}, 'configmaps?tab=summary')
    button(page, 'Edit').click()
    for message in ('Saved file', 'the object has been modified'):  # the second dialog opens before the first write
        page.evaluate(HOLD_PATCHES)
        page.get_by_label('Value').fill('a\nc')
        for name in ('Save', 'Cancel', 'Edit'):
            button(page, name).click()
        page.evaluate('release()')
        see(page, message)
        assert (page.get_by_role('dialog').count(), api.get(path)['data']) == (1, {'file': 'a\r\nc'})
    expected(console, 'status of 409')


def test_the_editor_names_the_line_of_each_mistake(visit: Visit, link: str, console: list[str]) -> None:
    page = visit(link)
    go(page, 'create')
    for old, new, message in (
        ('replicas: 2', 'replicas: two', 'Line 6 spec.replicas: expected int32, not string'),
        ('image: nginx', 'imag: nginx', 'Line 15 spec.template.spec.containers[0].imag: unknown field'),
        ('containerPort', '- containerPort: 99999', 'Line 17 spec.template.spec.containers[0].ports[0]'),
        ('name: hello', 'name: a: b', 'Line 4 Nested mappings'),
        ('kind:', 'kind: Deploy', 'The cluster has no kind Deploy in apps/v1.'),
    ):
        retype(page, old, new)
        button(page, 'Check').click()
        expect(page.get_by_role('alert')).to_contain_text(message)
        button(page, 'Discard').click()
    expected(console, 'status of (400|422)')
