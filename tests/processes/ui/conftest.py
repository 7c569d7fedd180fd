"""One cluster, one `kctl dashboard` and one Chromium for the browser tests."""

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig, load
from kcore.env import Env
from tests.lab.browser import chromium, dashboard_link
from tests.support.clusters import LocalCluster, port_bases

__all__ = ['port_bases']

PATIENCE_MS = 40_000


@pytest.fixture(scope='module')
def browser() -> Iterator[Browser]:
    expect.set_options(timeout=PATIENCE_MS)
    with chromium() as started:
        yield started


@pytest.fixture(scope='module')
def shop(tmp_path_factory: pytest.TempPathFactory, port_bases: Iterator[int]) -> Iterator[LocalCluster]:
    cluster = LocalCluster(tmp_path_factory.mktemp('shop') / 'cluster', next(port_bases))
    cluster.up('--with-parent')
    cluster.kctl('create', '-n', 'shop', '-f', str(Path(__file__).with_name('shop.yaml')))
    yield cluster
    cluster.down()


@pytest.fixture(scope='module')
def config(shop: LocalCluster) -> ClientConfig:
    return load(shop.data / 'kubeconfig', Env.real())


@pytest.fixture(scope='module')
def link(shop: LocalCluster) -> Iterator[str]:
    """What `kctl dashboard` prints for the administrator."""
    with dashboard_link(shop.environment) as printed:
        yield printed


@pytest.fixture
def api(config: ClientConfig) -> Iterator[Http]:
    with contextlib.closing(Http(config, ())) as http:
        yield http


@pytest.fixture
def console() -> Iterator[list[str]]:
    """The browser's errors. A test that expects some removes them."""
    errors: list[str] = []
    yield errors
    assert not errors


@pytest.fixture
def visit(browser: Browser, console: list[str]) -> Iterator[Callable[..., Page]]:
    """Opens an address in a fresh browser profile."""

    def open_page(address: str, **options: Any) -> Page:
        options.setdefault('viewport', {'width': 1440, 'height': 900})
        context = browser.new_context(ignore_https_errors=True, reduced_motion='reduce', **options)
        context.set_default_timeout(PATIENCE_MS)
        context.on('console', lambda m: m.type == 'error' and console.append(f'{m.text} {m.location["url"]}'))
        context.on('weberror', lambda e: console.append(f'{e.error} {e.error.stack}'))
        page = context.new_page()
        page.goto(address)
        return page

    yield open_page
    for context in browser.contexts:
        context.close()
