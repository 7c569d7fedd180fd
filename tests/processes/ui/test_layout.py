"""Long names and messages, and many objects, on a desktop and on a small phone. Each view leaves a screenshot."""

import contextlib
from pathlib import Path

import pytest
from playwright.sync_api import expect

from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from tests.lab.waiting import until_sync
from tests.support.ui.steps import MERGE, SHOP, Visit, button, go, see

pytestmark = pytest.mark.needs('chromium')

NAME = 'long' + 'x' * 234
REASON = 'Very' + 'Long' * 27 + 'X'
WORD = 'w' * 250
POD = f'pods?open=pods/shop/{NAME}&tab='
VIEWS = {
    'overview': ('overview', REASON),
    'timeline': ('timeline', NAME),
    'topology': ('topology', NAME),
    'events': ('events?q=long', REASON),
    'summary': (f'{POD}summary', 'Conditions'),
    'why': (f'{POD}why', 'exit'),
    'logs': (f'{POD}logs', WORD),
    'own-events': (f'{POD}events', REASON),
    'history': (f'{POD}history', 'Recorded since'),
    'yaml': (f'{POD}yaml', 'apiVersion'),
    'data': (f'configmaps?open=configmaps/shop/{NAME}', WORD),
}
"""Name → the address after `#/`, and a text that shows that the view has its data."""
FAULTS = """() => {
    const all = selector => [...document.querySelectorAll(selector)];
    const name = (fault, e) => `${fault}: ${e.tagName}.${e.className} ${e.textContent.slice(0, 30)}`;
    const overflows = e => e.scrollWidth > e.clientWidth + 1;
    const boxes = 'html, main, .tab, .card, .drawer-head, dialog, .toasts, .entries .status, .stacks';
    return [
        ...all(boxes).filter(overflows).map(e => name('overflows', e)),
        ...all('.stacks td').filter(e => e.getBoundingClientRect().right > innerWidth).map(e => name('hidden', e)),
        ...all('.tab').filter(e => e.clientHeight < innerHeight / 2).map(e => name('squeezed', e)),
    ];
}"""


@pytest.fixture(scope='module')
def long_texts(config: ClientConfig) -> None:
    with contextlib.closing(Http(config, ())) as api:
        container = {'name': 'c' * 63, 'image': 'busybox', 'command': ['sh', '-c', f'echo {WORD}; exit 1']}
        metadata = {'name': NAME, 'labels': {'l' * 63: 'v' * 63}, 'annotations': {'a': WORD}}
        api.call('POST', f'{SHOP}/pods', body={'metadata': metadata, 'spec': {'containers': [container]}})
        api.call('POST', f'{SHOP}/configmaps', body={'metadata': {'name': NAME}, 'data': {WORD: WORD}})
        event = {
            'metadata': {'name': 'long'},
            'involvedObject': {'kind': 'Pod', 'namespace': 'shop', 'name': NAME},
            'type': 'Warning',
            'reason': REASON,
            'message': WORD,
            'lastTimestamp': '2099-01-01T00:00:00Z',
        }
        api.call('POST', f'{SHOP}/events', body=event)
        until_sync(lambda: 'CrashLoopBackOff' in str(api.get(f'{SHOP}/pods/{NAME}')['status']))


@pytest.mark.usefixtures('long_texts')
@pytest.mark.parametrize(('width', 'height'), [(1440, 900), (320, 568)])
def test_long_text_stays_in_its_place(visit: Visit, link: str, tmp_path: Path, width: int, height: int) -> None:
    page = visit(link, viewport={'width': width, 'height': height})
    faults = {}

    def examine(name: str, text: str) -> None:
        see(page, text)
        page.get_by_text(text).last.scroll_into_view_if_needed()
        faults[name] = page.evaluate(FAULTS)
        page.screenshot(path=tmp_path / f'{name}.png')

    for name, (address, text) in VIEWS.items():
        go(page, address)
        examine(name, text)
    button(page, 'Delete').click()
    examine('dialog', 'cannot be undone')
    assert {name: found for name, found in faults.items() if found} == {}


def test_many_failed_pods_hide_no_other_trouble(visit: Visit, link: str, api: Http) -> None:
    api.call('POST', '/api/v1/namespaces', body={'metadata': {'name': 'many'}})
    pods = '/api/v1/namespaces/many/pods'
    until_sync(lambda: api.get('/api/v1/namespaces/many/serviceaccounts')['items'])
    for name, state in (*((f'failed-{i}', 'Evicted') for i in range(9)), ('last', 'CrashLoopBackOff')):
        spec = {'schedulerName': 'none', 'containers': [{'name': 'c', 'image': 'busybox'}]}
        api.call('POST', pods, body={'metadata': {'name': name}, 'spec': spec})
        api.call('PATCH', f'{pods}/{name}/status', body={'status': {'reason': state}}, headers=MERGE)
    page = visit(f'{link}&namespace=many')
    troubles = page.locator('.card', has_text='Needs attention').locator('li')
    expect(troubles).to_have_count(8)
    expect(troubles.filter(has_text='CrashLoopBackOff')).to_have_count(1)
    button(page, 'Show 2 more').click()
    expect(troubles).to_have_count(10)
