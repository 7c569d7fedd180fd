"""The dashboard in Chromium, used the way people use it. Any error in the browser's console fails a test."""

import base64
import gzip
import json
import random
import re
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kcore.logql.fields import level
from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster
from tests.support.hush import hushed
from tests.support.ui.steps import (
    SHOP,
    WEB,
    Visit,
    act,
    barriers,
    button,
    expected,
    go,
    open_tab,
    retype,
    see,
    write_all,
)

pytestmark = pytest.mark.needs('chromium')

MARKUP = '<img src=x onerror=alert(1)>'
VIEWS = {
    'overview': ('overview', 'FailedScheduling'),
    'list': ('pods', 'reports'),
    'topology': ('topology', 'does not exist'),
    'timeline': ('timeline', 'RolloutStarted'),
    'search': ('logs?q=checkout&labels=app=web&since=5m', 'ERROR checkout timed out'),
    'helm': ('helm', 'No releases.'),
    'store': ('store', '3 of 3 members answer'),
    'access': ('access?q=pods', 'shop/dev'),
    'resources': ('resources?q=co', 'shop.example/v1'),
    'create': ('create', 'containerPort'),
    'summary': (f'{WEB}summary', 'ConfigMap settings'),
    'why': ('pods?open=pods/shop/reports&tab=why', 'Unschedulable'),
    'logs': (f'{WEB}logs', 'GET /cart/'),
    'terminal': (f'{WEB}terminal', 'Connected'),
    'yaml': (f'{WEB}yaml', 'matchLabels'),
    'events': (f'{WEB}events', 'ScalingReplicaSet'),
    'history': (f'{WEB}history', 'Recorded since'),
}
"""Name → the address after `#/`, and a text that shows that the view has its data."""


@pytest.mark.parametrize(('width', 'theme'), [(1440, 'light'), (390, 'dark')])
@pytest.mark.repetition('width', 'theme')
def test_every_view_is_accessible_and_fits(
    visit: Visit, link: str, api: Http, *, tmp_path: Path, width: int, theme: str
) -> None:
    """Leaves a screenshot of each view in the test's directory."""
    page = visit(f'{api.server}/ui/', viewport={'width': width, 'height': 844}, color_scheme=theme)
    problems = {}

    def examine(name: str, text: str) -> None:
        see(page, text)
        problems[name] = barriers(page) if name == 'overview' else barriers(page, without='.menu, .top')
        assert page.locator('html, main, .tab').evaluate_all('all => all.every(e => e.scrollWidth <= e.clientWidth)')
        page.screenshot(path=tmp_path / f'{name}.png', caret='initial')

    examine('signin', 'Sign in to Kubeling')
    page.goto(link)
    for name, (address, text) in VIEWS.items():
        go(page, address)
        examine(name, text)
    button(page, 'Go to… Ctrl K').click()
    examine('palette', 'certificates.k8s.io')
    assert {name: found for name, found in problems.items() if found} == {}


def test_a_developer_repairs_a_crashing_pod(visit: Visit, api: Http, console: list[str]) -> None:
    token = api.call('POST', f'{SHOP}/serviceaccounts/dev/token', body={'spec': {}})['status']['token']
    page = visit(f'{api.server}/ui')
    page.get_by_label('Token').fill('mistyped')
    page.keyboard.press('Enter')
    see(page, 'The token is wrong or has expired.')
    expected(console, 'status of 401')
    page.get_by_label('Token').fill(token)
    page.keyboard.press('Enter')

    menu = page.get_by_label('Pages')
    menu.get_by_role('link', name='Pods').click()
    expect(menu.get_by_role('link', name=re.compile('Nodes|Store$'))).to_have_count(0)
    page.get_by_role('searchbox').fill('crashloop')
    page.get_by_role('table', name='Pods').get_by_role('link', name='checkout-').click()
    open_tab(page, 'Why')
    expect(page.locator('.tab pre').last).to_contain_text('missing 1 required positional argument')
    open_tab(page, 'Logs')
    with page.expect_websocket(lambda socket: 'previous=true' in socket.url):
        button(page, 'Previous').click()
    expect(page.get_by_role('log')).to_contain_text('missing 1 required positional argument')

    open_tab(page, 'Summary')
    page.get_by_role('link', name='ReplicaSet checkout').click()
    page.get_by_role('link', name='Deployment checkout').click()
    open_tab(page, 'YAML')
    retype(page, 'image: ', 'image: ""')
    button(page, 'Save').click()
    expect(page.get_by_role('alert')).to_contain_text('containers[0].image: Required value')
    expect(page.locator('.cm-line:has(.cm-lintRange-error)')).to_have_text('image: ""')
    expected(console, 'status of 422')
    retype(page, 'image: ', 'image: nginx')
    page.keyboard.press('Control+s')
    see(page, 'Saved Deployment checkout')
    expected(console, 'status of 409')  # the editor retries if the controller wrote the status at that moment

    open_tab(page, 'Summary')
    states = page.get_by_role('complementary').get_by_role('row', name=re.compile('^checkout-'))
    expect(states).to_have_text([re.compile('1/1Running')])
    page.keyboard.press('S')
    expect(page.get_by_label('Replicas')).to_be_focused()
    page.keyboard.type('2\n')
    expect(states).to_have_text([re.compile('1/1Running')] * 2)

    open_tab(page, 'Terminal')
    see(page, 'Connected')
    page.keyboard.type('echo answer-$((6*7)); exit\n')
    see(page, 'answer-42')
    see(page, 'The shell has ended.')

    for address, text in (('nodes', 'You may not list Nodes'), ('topology', 'helpdesk'), ('access', 'incomplete')):
        go(page, address)
        see(page, text)
    other = page.context.new_page()
    other.goto(f'{api.server}/ui/')
    button(other, 'Sign out').click()
    see(page, 'Sign in to Kubeling')


def test_custom_resources_can_be_managed_by_keyboard(visit: Visit, link: str, api: Http) -> None:
    page = visit(f'{link}&namespace=shop')
    go(page, 'create')
    coupons = [
        {'apiVersion': 'shop.example/v1', 'kind': 'Coupon', 'metadata': {'name': name}, 'spec': {'discount': discount}}
        for name, discount in (('autumn', '10%'), ('spring', '5%'), ('winter', '50%'))
    ]
    write_all(page, '\n---\n'.join(map(json.dumps, coupons)))
    page.keyboard.press('Control+s')
    see(page, 'Coupon in shop')
    page.keyboard.press(':')
    page.keyboard.type('coupons')
    page.get_by_role('option', name='Coupons').wait_for()
    page.keyboard.press('Enter')
    expect(page.get_by_role('complementary')).to_have_count(0)
    button(page, 'Discount').press('Enter')
    rows = page.locator('tbody tr')
    expect(rows).to_have_text(['spring5%–', 'autumn10%–', 'winter50%–'])
    page.keyboard.type('jxjxjx/!winter\n')
    act(page, 'Delete')
    see(page, 'No Coupons in shop match the filter.')
    assert [c['metadata']['name'] for c in api.get('/apis/shop.example/v1/coupons')['items']] == ['winter']


def test_the_dashboard_restarts_rolls_back_and_cordons(visit: Visit, link: str, api: Http) -> None:
    def template() -> Any:
        return api.get('/apis/apps/v1/namespaces/shop/deployments/web')['spec']['template']

    page = visit(link)
    before = template()
    go(page, f'{WEB}logs')
    page.get_by_label('Text or /regex/').fill('/cart.1 /')
    expect(page.get_by_role('log').locator('mark')).to_have_count(2)
    act(page, 'Restart')
    assert template() != before
    expect(page.get_by_role('log').locator('mark')).to_have_count(4)  # the first line of two old and two new pods
    go(page, f'{WEB}history')
    see(page, 'restartedAt')
    act(page, 'Roll back')
    assert template() == before

    go(page, 'nodes?open=nodes//node-2')
    act(page, 'Cordon')
    see(page, 'SchedulingDisabled')
    act(page, 'Uncordon')
    assert not api.get('/api/v1/nodes/node-2')['spec'].get('unschedulable')


def test_markup_in_objects_is_shown_as_text(visit: Visit, link: str, api: Http, console: list[str]) -> None:
    """The server refuses markup as a pod's name, so the name comes in a link, in an event, and as a Role's."""
    page = visit(link)
    go(page, 'logs?labels=pod=markup&live=true')
    see(page, 'No line matches.')
    spec = {'restartPolicy': 'Never', 'containers': [{'name': 'c', 'image': 'busybox', 'command': ['echo', MARKUP]}]}
    api.call('POST', f'{SHOP}/pods', body={'metadata': {'name': 'markup', 'annotations': {'a': MARKUP}}, 'spec': spec})
    see(page, MARKUP)
    about = {'kind': 'Pod', 'namespace': 'shop', 'name': MARKUP}
    event = {'metadata': {'name': 'e'}, 'involvedObject': about, 'message': f'said {MARKUP}'}
    api.call('POST', f'{SHOP}/events', body=event)
    api.call('POST', '/apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles', body={'metadata': {'name': MARKUP}})
    for address, where, text in (
        ('pods?open=pods/shop/markup', '.tab', f'a={MARKUP}'),
        ('pods?open=pods/shop/markup&tab=logs', '.log', MARKUP),
        ('pods?open=pods/shop/markup&tab=yaml', '.editor', MARKUP),
        (f'pods?open=pods/shop/{MARKUP}&tab=events', '.tab', f'said {MARKUP}'),
        ('events?q=said', 'main', f'pod/{MARKUP}said {MARKUP}'),
        (f'pods?open=roles.rbac.authorization.k8s.io/shop/{MARKUP}', '.detail:has(.figures div) h2', MARKUP),
    ):
        go(page, address)
        expect(page.locator(where)).to_contain_text(text)
        expect(page.locator('[onerror]')).to_have_count(0)
    assert not console
    refusal = page.evaluate('text => { try { document.body.innerHTML = text } catch (e) { return e.message } }', MARKUP)
    assert 'TrustedHTML' in refusal
    expected(console, 'TrustedHTML')


def test_an_object_has_the_same_health_in_every_view(
    visit: Visit, link: str, shop: LocalCluster, tmp_path: Path
) -> None:
    shop.kctl('create', '-n', 'health', '-f', str(Path(__file__).with_name('health.yaml')))
    for name in ('first', 'second'):
        shop.kctl('create', '-n', 'health', 'job', name, '--from=cronjob/nightly')
    page = visit(f'{link}&namespace=health')
    go(page, 'pods?q=unready+running&open=pods/health/unready')
    expect(page.locator('main tbody .status.warn')).to_have_text('Running')
    expect(page.locator('.drawer-head .status.warn')).to_have_text('NotReady')
    broken = {'lost': 'Gateway nowhere does not exist', 'wrong-port': 'Service unready has no port 81'}
    go(page, 'overview')
    expect(page.locator('.entries li', has_text='Pod in health').locator('.status.warn')).to_have_text(['NotReady'])
    for name, reason in broken.items():
        expect(page.locator('.entries li', has_text=name).locator('.status.bad')).to_have_text(reason)
    expect(page.locator('main h2')).to_contain_text(['Needs attention', 'CPU of all pods'])
    page.screenshot(path=tmp_path / 'overview.png')
    go(page, 'topology')
    expect(page.locator('.vertex.warn')).to_have_text('Pod in healthunready')
    for name, reason in broken.items():
        expect(page.locator('.vertex.bad', has_text=name)).to_contain_text(reason)
    expect(page.locator('.vertex', has_text='Job in')).to_have_text('CronJob in healthnightly')
    expect(page.locator('.vertex', has_text='nightly').locator('.pods a')).to_have_count(2)
    page.screenshot(path=tmp_path / 'topology.png')


def test_a_new_graph_begins_with_the_samples_of_the_server(visit: Visit, link: str, api: Http) -> None:
    until_sync(lambda: api.get('/apis/metrics.k8s.io/v1beta1/nodes', {'history': True})['samples'], within_s=120)
    page = visit(link)
    # The live figures are empty, so a value can only come from the history.
    page.route(re.compile(r'metrics\.k8s\.io/(?!.*history)'), lambda route: route.fulfill(json={'items': []}))
    go(page, 'nodes?open=nodes//node-1')
    page.get_by_role('complementary').get_by_role('img', name=re.compile(r'Memory: [\d.]+ .iB of')).wait_for()


def test_the_logs_tab_detects_the_levels_of_the_log_store(visit: Visit, link: str) -> None:
    parts = [
        '\x1b[31m',
        '\x1b(B',
        'ERROR',
        'warn',
        'constructor',
        'level=',
        '"level":',
        '"severity": "',
        '50',
        'E0102 03:',
        ' ',
        '[',
        ']',
        ':',
        '/',
        'x' * 120,
    ]
    rng = random.Random(1)
    lines = [''.join(rng.choices(parts, k=5)) for _ in range(2000)]
    detect = "lines => import('./parts/lines.js').then(({levelOf, plain}) => lines.map(line => levelOf(plain(line))))"
    page = visit(link)
    go(page, 'overview')
    assert page.evaluate(detect, lines) == [level(line.encode()) for line in lines]


def test_helm_releases_are_listed_with_their_history_and_objects(
    visit: Visit, link: str, api: Http, tmp_path: Path
) -> None:
    def store(name: str, revision: int, status: str, release: bytes) -> None:
        labels = {'owner': 'helm', 'name': name, 'version': str(revision), 'status': status}
        metadata = {'name': f'sh.helm.release.v1.{name}.v{revision}', 'labels': labels}
        data = {'release': base64.b64encode(gzip.compress(release)).decode(), 'mark': hushed('helm')}
        api.call(
            'POST', f'{SHOP}/secrets', body={'metadata': metadata, 'type': 'helm.sh/release.v1', 'stringData': data}
        )

    manifest = (
        '---\n# Source: a.yaml\nkind: Service\napiVersion: v1\nmetadata:\n  labels: *elsewhere\n\n  name: "web"\n'
        'spec:\n  name: no\n---\n{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}\n---\n[}\n'
    )
    for revision, status in ((9, 'superseded'), (10, 'deployed')):
        chart = {'metadata': {'name': 'store', 'version': f'1.{revision}.0', 'appVersion': 'v2'}}
        info = {'description': MARKUP, 'last_deployed': '2026-01-02T03:04:05.123456789Z'}
        store('front', revision, status, json.dumps({'chart': chart, 'info': info, 'manifest': manifest}).encode())
    store('bomb', 1, 'failed', bytes(64 << 20))
    store('odd', 1, 'pending-install', b'{"chart": 1, "info": {"description": {"type": "img"}}, "manifest": []}')
    page = visit(link)
    go(page, 'helm')
    rows = page.locator('main tbody tr')
    front = re.compile(f'frontshop10deployedstore-1.10.0v2.* ago{re.escape(MARKUP)}')
    expect(rows).to_have_text([re.compile('^bomb.*larger than 16 MiB'), front, 'oddshop1pending-install'])
    page.screenshot(path=tmp_path / 'releases.png')
    page.get_by_role('link', name='front').click()
    expect(rows).to_contain_text(
        ['10deployedstore-1.10.0', '9supersededstore-1.9.0', 'webServiceshop', 'shopNamespace']
    )
    assert not barriers(page)
    page.get_by_role('link', name='web', exact=True).click()
    see(page, 'Service in shop')
    page.screenshot(path=tmp_path / 'release.png')


TRY_THE_API = """async ([api, name]) => {
    const body = new Blob([JSON.stringify({metadata: {name}})]);
    await fetch(api, {method: 'POST', mode: 'no-cors', credentials: 'include', body}).catch(String);
    const socket = new WebSocket(`${api.replace('http', 'ws')}?watch=1`);
    return new Promise(end => { socket.onmessage = () => end('read'); socket.onclose = () => end('refused') });
}"""


def test_only_the_dashboard_can_use_a_client_certificate(
    visit: Visit, link: str, api: Http, config: ClientConfig, console: list[str]
) -> None:
    spec = {'containers': [{'name': 'c', 'image': 'nginx', 'ports': [{'containerPort': 80}]}]}
    spec['containers'][0]['readinessProbe'] = {'tcpSocket': {'port': 80}, 'periodSeconds': 1}
    api.call('POST', f'{SHOP}/pods', body={'metadata': {'name': 'site'}, 'spec': spec})
    certificate = {'origin': api.server, 'cert': config.client_cert, 'key': config.client_key}
    page = visit(f'{api.server}/ui/#/pods?open=pods/shop/site', client_certificates=[certificate])
    see(page, 'Ready1/1')
    button(page, 'GET /').click()
    see(page, '200 OK')
    target = f'{api.server}{SHOP}/configmaps'
    gateway = link.partition('/ui/')[0]
    assert page.evaluate(TRY_THE_API, [target, 'from-dashboard']) == 'read'
    assert not console

    page.goto(f'{api.server}{SHOP}/pods/site/proxy/')
    assert page.evaluate('origin') == 'null'
    assert page.evaluate(TRY_THE_API, [target, 'from-pod']) == 'refused'
    page.goto(f'{gateway}/ui/vendor/LICENSES.txt')  # another origin, and without a policy of its own
    assert page.evaluate(TRY_THE_API, [target, 'from-elsewhere']) == 'refused'
    assert page.evaluate(TRY_THE_API, [f'{gateway}{SHOP}/configmaps', 'from-gateway']) == 'refused'
    names = [item['metadata']['name'] for item in api.get(f'{SHOP}/configmaps')['items']]
    assert [name for name in names if name.startswith('from-')] == ['from-dashboard']
    page.close()
    console.clear()


def test_a_long_list_is_paged_and_draws_only_what_is_in_view(visit: Visit, link: str, api: Http) -> None:
    for i in range(1010):
        api.call('POST', '/api/v1/namespaces/default/configmaps', body={'metadata': {'name': f'many-{i}'}})
    page = visit(link)
    go(page, 'configmaps?q=many')
    see(page, '1,010 of')
    page.locator('.rows').evaluate('rows => { rows.scrollTop = rows.scrollHeight }')
    expect(page.locator('tbody tr').last).to_contain_text('many-1009')
    expect(page.locator('tbody tr').last).to_be_in_viewport()
    assert page.locator('tbody tr').count() < 40


def test_swagger_ui_sends_requests_as_the_user(visit: Visit, link: str) -> None:
    page = visit(link.replace('/ui/', '/swagger-ui/?group=apis/coordination.k8s.io/v1'))
    listing = page.locator('.opblock-get').first
    listing.wait_for()
    assert set(barriers(page)) <= {'heading-order', 'region'}  # those two are in Swagger UI's own markup
    page.locator('[data-path="/apis/coordination.k8s.io/v1/leases"]').click()
    button(page, 'Try it out').click()
    button(page, 'Execute').click()
    expect(page.locator('.live-responses-table')).to_contain_text('kube-node-lease')


def test_swagger_ui_keeps_the_digits_of_a_number(visit: Visit, link: str, api: Http) -> None:
    coupon = {'apiVersion': 'shop.example/v1', 'kind': 'Coupon', 'metadata': {'name': 'tried'}, 'id': 2**63 - 1}
    page = visit(link.replace('/ui/', '/swagger-ui/?group=apis/shop.example/v1'))
    page.locator('.opblock-post [data-path="/apis/shop.example/v1/namespaces/{namespace}/coupons"]').click()
    button(page, 'Try it out').click()
    page.get_by_placeholder('namespace').fill('default')
    page.locator('textarea.body-param__text').fill(json.dumps(coupon))
    button(page, 'Execute').click()
    expect(page.locator('.live-responses-table')).to_contain_text(re.compile(f'"id": ?{2**63 - 1}'))
    assert api.get('/apis/shop.example/v1/namespaces/default/coupons/tried')['id'] == 2**63 - 1


def test_an_election_and_a_restart_of_the_server_are_seen(
    visit: Visit, link: str, shop: LocalCluster, console: list[str]
) -> None:
    page = visit(link)
    go(page, 'store')
    leader, term = re.findall(r'\d+', page.get_by_text('leads term').inner_text())
    shop.kill(f'store-{leader}', 'STOP')
    try:
        see(page, re.compile(rf'store-[^{leader}] leads term (?!{term}\.)\d+\. 2 of 3 members answer'))
        see(page, f'store-{leader}unreachable')
    finally:
        shop.kill(f'store-{leader}', 'CONT')
    see(page, '3 of 3 members answer')

    with page.expect_websocket(lambda socket: 'serviceaccounts' in socket.url):
        go(page, 'serviceaccounts')
    with page.expect_response(lambda response: 'serviceaccounts' in response.url and response.ok):
        shop.kill('api-1')
    shop.kctl('create', '-f', '-', stdin='{apiVersion: v1, kind: ServiceAccount, metadata: {name: afterwards}}')
    see(page, 'afterwards')
    expected(console, '503|WebSocket')
