"""What a user of the dashboard does and sees."""

import re
from collections.abc import Callable

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Locator, Page, expect

Visit = Callable[..., Page]
SHOP = '/api/v1/namespaces/shop'
MERGE = {'Content-Type': 'application/merge-patch+json'}
WEB = 'deployments.apps?open=deployments.apps/shop/web&tab='


def go(page: Page, address: str) -> None:
    page.get_by_role('banner').wait_for()
    page.evaluate('address => { location.hash = `#/${address}` }', address)


def see(page: Page, text: str | re.Pattern[str]) -> None:
    expect(page.locator('body')).to_contain_text(text)


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role('button', name=name, exact=True)


def open_tab(page: Page, name: str) -> None:
    page.get_by_label('Views of the object').get_by_role('link', name=name).click()


def act(page: Page, verb: str) -> None:
    button(page, verb).click()
    button(page.get_by_role('dialog'), verb).click()
    expect(page.get_by_role('dialog')).to_have_count(0)


def retype(page: Page, old: str, new: str) -> None:
    """Replace the editor's line that contains `old`, after its indentation."""
    page.locator('.cm-line', has_text=old).click()
    page.keyboard.press('End')
    page.keyboard.press('Shift+Home')
    page.keyboard.insert_text(new)


def write_all(page: Page, text: str) -> None:
    """Replace the whole text of the editor."""
    button(page, 'Check').wait_for()
    page.get_by_role('textbox', name='YAML').press('Control+a')
    page.keyboard.insert_text(text)


def half_a_minute_later(page: Page) -> None:
    """Let the dashboard ask again for what no watch keeps current. Timers go on as they were."""
    page.evaluate('() => { const now = Date.now; Date.now = () => now() + 30_000 }')


def expected(console: list[str], pattern: str) -> None:
    """Remove expected errors from the browser's console. Chromium logs every refused request."""
    console[:] = [line for line in console if not re.search(pattern, line)]


def barriers(page: Page, *, without: str = 'noscript') -> dict[str, str]:
    """The accessibility violations that axe finds outside the given elements, by rule."""
    if page.evaluate('!window.axe'):
        page.evaluate(Axe().axe_script)
    return page.evaluate(
        """async exclude => {
            const {violations} = await axe.run({exclude}, {resultTypes: ['violations'], preload: false});
            return Object.fromEntries(violations.map(({id, nodes}) => [id, nodes[0].html + nodes[0].failureSummary]));
        }""",
        without,
    )
