"""The dashboard offers what the user's rights serve, and follows changes of rights, resources and the session."""

import re

import pytest
from playwright.sync_api import Page, Route, expect

from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kcore.meta.objects import Obj
from tests.lab.waiting import until_sync
from tests.support.ui.steps import SHOP, WEB, Visit, button, expected, go, half_a_minute_later, retype, see

pytestmark = pytest.mark.needs('chromium')

RBAC = '/apis/rbac.authorization.k8s.io/v1/namespaces/shop'
DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'


def token_of(api: Http, account: str, **spec: Obj) -> str:
    return str(api.call('POST', f'{SHOP}/serviceaccounts/{account}/token', body={'spec': spec})['status']['token'])


def bind(api: Http, account: str, kind: str, role: str) -> None:
    subjects = [{'kind': 'ServiceAccount', 'name': account, 'namespace': 'shop'}]
    binding = {'metadata': {'name': f'{account}-{role}'}, 'roleRef': {'kind': kind, 'name': role}, 'subjects': subjects}
    api.call('POST', f'{RBAC}/rolebindings', body=binding)


def grant(api: Http, account: str, role: str, *rules: tuple[str, str]) -> None:
    """Each rule has verbs and resources, separated by spaces."""
    given = [{'apiGroups': ['*'], 'verbs': verbs.split(), 'resources': names.split()} for verbs, names in rules]
    api.call('POST', f'{RBAC}/roles', body={'metadata': {'name': role}, 'rules': given})
    bind(api, account, 'Role', role)


def sign_in(visit: Visit, api: Http, account: str) -> Page:
    return visit(f'{api.server}/ui/#token={token_of(api, account)}')


def tabs(page: Page) -> list[str]:
    return page.get_by_label('Views of the object').get_by_role('link').all_inner_texts()


def test_a_viewer_is_offered_only_what_works_and_new_rights_appear(visit: Visit, api: Http) -> None:
    api.call('POST', f'{SHOP}/serviceaccounts', body={'metadata': {'name': 'viewer'}})
    bind(api, 'viewer', 'ClusterRole', 'view')
    grant(api, 'viewer', 'half-exec', ('get', 'pods/exec'))
    page = sign_in(visit, api, 'viewer')
    go(page, 'pods?q=web+running')
    expect(page.locator('tbody tr').first).to_contain_text('node-')
    expect(page.get_by_role('link', name=re.compile('^node-'))).to_have_count(0)
    expect(button(page, 'Create from YAML')).to_have_count(0)
    page.keyboard.press('n')
    expect(page.get_by_role('option')).to_have_text(['shop'])
    page.keyboard.press('Shift+Enter')
    page.keyboard.press('Escape')
    expect(page.locator('.top .scope')).to_have_text('shop')
    go(page, 'topology')
    expect(page.locator('.vertex', has_text='node-').first).to_be_visible()
    expect(page.get_by_role('link', name=re.compile('^node-'))).to_have_count(0)
    go(page, 'create')
    see(page, 'You may not create objects here.')
    expect(page.get_by_role('button', name=re.compile('^(Check|Create)$'))).to_have_count(0)
    go(page, f'{WEB}yaml')
    retype(page, 'replicas: ', 'typed: here')
    expect(page.locator('.editor')).not_to_contain_text('typed')
    assert tabs(page) == ['Summary', 'Why', 'Logs', 'YAML', 'Events', 'History']

    go(page, 'secrets')
    see(page, 'You may not list Secrets')
    bind(api, 'viewer', 'ClusterRole', 'edit')
    half_a_minute_later(page)
    see(page, 'database')
    button(page, 'Create from YAML').wait_for()
    api.call('DELETE', f'{RBAC}/rolebindings/viewer-edit')
    half_a_minute_later(page)
    expect(button(page, 'Create from YAML')).to_have_count(0)


def test_few_rights_suffice_to_see_a_deployments_pods_and_to_edit_it(
    visit: Visit, api: Http, console: list[str]
) -> None:
    api.call('POST', f'{SHOP}/serviceaccounts', body={'metadata': {'name': 'few'}})
    grant(api, 'few', 'few', ('list watch', 'pods'), ('list watch patch', 'deployments'))
    page = sign_in(visit, api, 'few')
    go(page, f'{WEB}summary')
    expect(page.get_by_role('complementary').get_by_role('row', name=re.compile('^web-'))).to_have_count(2)
    assert tabs(page) == ['Summary', 'YAML']
    expect(page.locator('.drawer-head button')).to_have_text(['Restart'])
    expect(page.locator('span.chip', has_text='ConfigMap settings')).to_be_visible()
    go(page, f'{WEB}yaml')
    retype(page, 'replicas: ', 'replicas: 2\n  minReadySeconds: 1')
    button(page, 'Save').click()
    see(page, 'Saved Deployment web')
    assert api.get('/apis/apps/v1/namespaces/shop/deployments/web')['spec']['minReadySeconds'] == 1
    expected(console, 'status of (403|409)')


def test_an_edit_outlasts_its_token(visit: Visit, api: Http, console: list[str]) -> None:
    anchor = api.call('POST', f'{SHOP}/secrets', body={'metadata': {'name': 'anchor'}})['metadata']
    bound = {'apiVersion': 'v1', 'kind': 'Secret', 'name': 'anchor', 'uid': anchor['uid']}
    token = token_of(api, 'dev', boundObjectRef=bound)
    page = visit(f'{api.server}/ui/#token={token}')
    go(page, 'configmaps?open=configmaps/shop/settings&tab=yaml')
    retype(page, 'CURRENCY', 'CURRENCY: CHF')
    api.call('DELETE', f'{SHOP}/secrets/anchor')
    headers = {'Authorization': f'Bearer {token}'}
    until_sync(lambda: page.request.get(f'{api.server}/api', headers=headers).status == 401)
    button(page, 'Save').click()
    for account, outcome in (('default', 'This token is not one of system:serviceaccount:shop:dev.'), ('dev', 'CHF')):
        page.get_by_label('Token').fill(token_of(api, account))
        page.keyboard.press('Enter')
        see(page, outcome)
    button(page, 'Save').click()
    see(page, 'Saved ConfigMap settings')
    assert api.get(f'{SHOP}/configmaps/settings')['data']['CURRENCY'] == 'CHF'
    expected(console, 'status of 401')


def test_a_user_with_a_certificate_can_edit(visit: Visit, api: Http, config: ClientConfig) -> None:
    api.call('POST', f'{SHOP}/configmaps', body={'metadata': {'name': 'signed'}, 'data': {'size': 'small'}})
    certificate = {'origin': api.server, 'cert': config.client_cert, 'key': config.client_key}
    page = visit(f'{api.server}/ui/#/store?open=configmaps/shop/signed&tab=yaml', client_certificates=[certificate])
    retype(page, 'size: ', 'size: .')
    button(page, 'Save').click()
    see(page, 'Saved ConfigMap signed')
    assert api.get(f'{SHOP}/configmaps/signed')['data'] == {'size': '.'}


def install(api: Http, kind: str) -> None:
    plural = f'{kind.lower()}s'
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    spec = {'group': 'late.example', 'scope': 'Cluster', 'names': {'plural': plural, 'kind': kind}}
    body = {'metadata': {'name': f'{plural}.late.example'}, 'spec': spec | {'versions': [version]}}
    api.call('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', body=body)
    until_sync(lambda: plural in str(api.get('/apis', accept=DISCOVERY)))


def test_a_definition_that_is_installed_later_becomes_known(visit: Visit, link: str, api: Http) -> None:
    page = visit(link)
    go(page, 'store')
    install(api, 'Page')
    go(page, 'pages.late.example')
    see(page, 'No Pages.')
    install(api, 'Drawer')
    go(page, 'store?open=drawers.late.example//none&tab=events')
    see(page, 'This Drawer does not exist.')
    install(api, 'Link')
    half_a_minute_later(page)
    page.get_by_label('Pages').get_by_role('link', name='Links').wait_for()
    go(page, 'nothing.late.example')
    see(page, 'This cluster has no such page or resource.')


def refuse(route: Route) -> None:
    route.abort('connectionrefused')


def test_a_page_that_is_first_opened_during_an_outage_appears_after_it(
    visit: Visit, link: str, console: list[str]
) -> None:
    page = visit(link)
    go(page, 'store')
    see(page, 'members answer')
    page.route('**', refuse)
    go(page, 'resources')
    see(page, 'The server does not answer. Waiting for it')
    page.unroute('**')
    see(page, 'shop.example/v1')

    page.route(re.compile(r'/apis?\?'), refuse)
    with page.expect_event('requestfailed'):
        page.reload()
    page.unroute_all()
    see(page, 'shop.example/v1')
    expected(console, 'ERR_CONNECTION_REFUSED')
