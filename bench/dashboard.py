"""The dashboard's pod list in Chromium: time to the first rows, memory, and CPU while tabs watch.

The server is one API server with storage in memory. Each size is opened in a new browser profile, with an empty cache.
"""

import asyncio
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
from playwright.sync_api import Browser, BrowserContext, Page

from bench.api import PODS, pod
from bench.common import Settings, now
from bench.figures import Figures, emit
from tests.lab import progress
from tests.lab.apiserver import Server, connected, request, serving
from tests.lab.browser import chromium

CHANGES_PER_S = 50
SIGN_IN_AND_TIME_THE_ROWS = """
    sessionStorage.setItem('kubeling.token', 'bench');
    window.painted = new Promise(resolve => new MutationObserver((_, observer) => {
        if (!document.querySelector('tbody tr')) return;
        observer.disconnect();
        requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
    }).observe(document, {childList: true, subtree: true}));"""
FRAMES = 60
SCROLL = """async frames => {
    for (let i = 0; i < frames; i++) {
        document.querySelector('.rows').scrollTop += 120;
        await new Promise(requestAnimationFrame);
    }
}"""


def send(server: Server, requests: Iterable[bytes], interval_s: float = 0.0) -> None:
    """Send the requests at an interval, on a thread, because Playwright's event loop occupies this one."""

    async def in_turn() -> None:
        async with connected(server, 1) as (connection,):
            began = now()
            for i, data in enumerate(requests):
                await asyncio.sleep(began + i * interval_s - now())
                status, body = await connection.call(data)
                assert status < 300, body

    with ThreadPoolExecutor(1) as pool:
        pool.submit(asyncio.run, in_turn()).result()


def open_list(context: BrowserContext, server: Server, pods: int) -> Page:
    page = context.new_page()
    page.add_init_script(SIGN_IN_AND_TIME_THE_ROWS)
    page.goto(f'https://127.0.0.1:{server.port}/ui/#/pods')
    page.locator(f'[aria-rowcount="{pods + 1}"]').wait_for(timeout=120_000)
    return page


def one_tab(browser: Browser, server: Server, pods: int, figures: Figures) -> None:
    with browser.new_context(ignore_https_errors=True) as context:
        cpu = server.cpu_s()
        page = open_list(context, server, pods)
        figures.add(all_rows_ms=page.evaluate('performance.now()'), first_rows_ms=page.evaluate('painted'))
        figures.add(server_cpu_ms=1000 * (server.cpu_s() - cpu))
        tools = context.new_cdp_session(page)
        tools.send('Performance.enable')

        def metric(name: str) -> float:
            return next(m['value'] for m in tools.send('Performance.getMetrics')['metrics'] if m['name'] == name)

        began = metric('ThreadTime')
        page.evaluate(SCROLL, FRAMES)
        scrolled = metric('ThreadTime')
        page.evaluate('document.querySelector("th:nth-of-type(4) button").click(); new Promise(requestAnimationFrame)')
        figures.add(
            frame_cpu_ms=1000 * (scrolled - began) / FRAMES, sort_cpu_ms=1000 * (metric('ThreadTime') - scrolled)
        )
        tools.send('HeapProfiler.collectGarbage')
        figures.add(heap_mb=metric('JSHeapUsedSize') / 1e6)
        figures.add(tab_pss_mb=max(process.memory_full_info().pss for process in renderers(browser)) / 1e6)


def renderers(browser: Browser) -> list[psutil.Process]:
    found = browser.new_browser_cdp_session().send('SystemInfo.getProcessInfo')['processInfo']
    return [psutil.Process(process['id']) for process in found if process['type'] == 'renderer']


def watched(browser: Browser, server: Server, pods: int, tabs: int, seconds: float) -> Figures:
    figures = Figures()
    count = int(seconds * CHANGES_PER_S)
    change = b'{"metadata":{"labels":{"tabs":"%d"}}}' % tabs
    patches = [request('PATCH', f'{PODS}/pod-{i % pods}', change, 'application/merge-patch+json') for i in range(count)]
    with browser.new_context(ignore_https_errors=True) as context:
        pages = [open_list(context, server, pods) for _ in range(tabs)]
        processes = renderers(browser) if tabs else []

        def used() -> tuple[float, float]:
            return server.cpu_s(), sum(sum(process.cpu_times()[:2]) for process in processes) / max(tabs, 1)

        before = used()
        send(server, patches, 1 / CHANGES_PER_S)
        server_share, tab_share = (100 * (b - a) / seconds for a, b in zip(before, used(), strict=True))
        figures.add(server_cpu_percent=server_share, tab_cpu_percent=tab_share)
        for page in pages:  # every tab has seen every change
            page.locator('[type=search]').fill(f'tabs={tabs}')
            page.locator(f'[aria-rowcount="{min(count, pods) + 1}"]').wait_for()
    return figures


def run(settings: Settings) -> None:
    sizes, tabs = ((250,), 1) if settings.smoke else ((1_000, 10_000), 10)
    settings.plan(len(sizes), 8)
    progress.plan(2, settings.seconds + 8)
    with tempfile.TemporaryDirectory(prefix='bench-') as directory, chromium() as browser:
        tokens = Path(directory) / 'tokens.csv'
        tokens.write_text('bench,bench,1,"system:masters"\n')
        with serving('memory://', Path(directory), ('--token-auth-file', str(tokens))) as (server, _):
            for present, pods in zip((0, *sizes), sizes, strict=False):
                send(server, (request('POST', PODS, pod(f'pod-{i}')) for i in range(present, pods)))
                figures = Figures()
                for _ in settings.runs_of(f'{pods} pods'):
                    one_tab(browser, server, pods, figures)
                emit('dashboard', f'{pods} pods', figures)
            for count in (0, tabs):
                progress.step(f'{count} tabs')
                figures = watched(browser, server, sizes[-1], count, settings.seconds)
                emit('dashboard', f'{count} tabs, {CHANGES_PER_S} changes/s', figures)
