"""Make the pictures of the README and the manual from real runs, in docs/pictures. It needs Chromium."""

import argparse
import base64
import contextlib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from playwright.sync_api import Page, expect

from tests.lab import guard, localcluster
from tests.lab.browser import CHROMIUM, chromium, dashboard_link
from tests.lab.systems import require_linux
from tests.support.paths import ROOT

PICTURES = ROOT / 'docs/pictures'
SHOP = ROOT / 'tests/processes/ui/shop.yaml'
"""A small application with several faults, so that the dashboard has something to point at."""
WIDTH = 1200
PATIENCE_MS = 120_000
CHAOS_SEED = 3904
"""Its first faults hit the leader, so a short run shows elections."""


class View(NamedTuple):
    """A page of the dashboard, and the picture of it."""

    name: str
    address: str
    """What follows `#/` in the browser."""
    height: int
    complete: str
    """A regular expression for a text that appears once the page has what the picture should show."""


VIEWS = (
    View('logs', 'deployments.apps?open=deployments.apps/shop/web&tab=logs', 600, '(GET /cart/.*?){20}'),
    View('topology', 'topology', 440, 'does not exist'),
    View('overview', 'overview', 704, 'CrashLoopBackOff'),
)
STORE = View('store', 'store', 600, r'leads term \d+\. 2 of 3 members answer')


@contextlib.contextmanager
def dashboard(kubeconfig: Path) -> Iterator[Page]:
    """A browser's tab in which the administrator is signed in."""
    with chromium() as browser, dashboard_link(os.environ | {'KUBECONFIG': str(kubeconfig)}) as link:
        page = browser.new_page(reduced_motion='reduce')
        page.goto(link)
        page.get_by_role('banner').wait_for()
        yield page


def visit(page: Page, view: View) -> None:
    page.set_viewport_size({'width': WIDTH, 'height': view.height})
    page.evaluate('address => { location.hash = `#/${address}` }', view.address)


def photograph(page: Page, view: View) -> None:
    expect(page.locator('body')).to_contain_text(re.compile(view.complete, re.DOTALL), timeout=PATIENCE_MS)
    # Playwright's own screenshots cannot be WebP, which is much smaller than PNG.
    shot = page.context.new_cdp_session(page).send('Page.captureScreenshot', {'format': 'webp', 'quality': 80})
    file = PICTURES / f'{view.name}.webp'
    file.write_bytes(base64.b64decode(shot['data']))
    print(f'Wrote {file.relative_to(ROOT)}.', flush=True)


def photograph_dashboard() -> None:
    with localcluster.cluster('--with-parent') as data, dashboard(data / 'kubeconfig') as page:
        localcluster.kctl('create', '--kubeconfig', str(data / 'kubeconfig'), '-n', 'shop', '-f', str(SHOP))
        for view in VIEWS:
            visit(page, view)
            photograph(page, view)
        visit(page, STORE)
        page.get_by_text('3 of 3 members answer').wait_for()
        localcluster.kctl('cluster', 'kill', 'store-leader', '--signal', 'STOP', '--data-dir', str(data))
        photograph(page, STORE)


def plot_chaos() -> None:
    flags = ['--seconds', '20', '--seed', str(CHAOS_SEED), '--plot', str(PICTURES / 'chaos.png')]
    subprocess.run([sys.executable, '-m', 'scripts.chaos_runs', *flags], cwd=ROOT, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog='python -m scripts.pictures', description=__doc__)
    parser.parse_args()
    require_linux(parser.prog, 'for real pods')
    if CHROMIUM is None:
        parser.error('Chromium is not on the PATH')
    guard.begin('pictures')
    plot_chaos()
    photograph_dashboard()


if __name__ == '__main__':
    main()
