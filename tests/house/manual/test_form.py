"""The manual stays short enough to be read, and the change log keeps its form."""

from __future__ import annotations

import re

from tests.support.manual.pages import DOCS, PAGES, name
from tests.support.paths import ROOT

PAGE_BYTES_MAX = 25_000
MANUAL_BYTES_MAX = 350_000
HIGHLIGHTS_MAX = 10
EVIDENCE = {'README', 'benchmarks', 'clients', 'equivalents', 'suites', 'twin', 'workloads'}
"""The pages of results. They have no limit, so a page of another kind must not join them."""
WRITTEN = [page for page in PAGES if page.parent != DOCS / 'evidence']


def test_no_written_page_is_too_long() -> None:
    sizes = {name(page): page.stat().st_size for page in WRITTEN}
    assert {page: size for page, size in sizes.items() if size > PAGE_BYTES_MAX} == {}


def test_the_pages_of_the_manual_are_not_too_long_together() -> None:
    assert sum(page.stat().st_size for page in DOCS.glob('*.md')) <= MANUAL_BYTES_MAX


def test_the_folders_of_the_manual_hold_only_decisions_and_results() -> None:
    below = [page for page in PAGES if DOCS in page.parents[1:]]
    assert {page.parent.name for page in below} == {'decisions', 'evidence'}
    assert {page.stem for page in below if page.parent.name == 'evidence'} == EVIDENCE


def test_no_written_page_names_a_commit() -> None:
    commit = re.compile(r'(?<![\w-])(?=[0-9a-f]*[a-f])(?=[0-9a-f]*\d)[0-9a-f]{7,40}(?![\w-])')
    assert commit.findall('on 5ae80fc9, in web-5d8f7ab-x, 1000000 times, it is effaced') == ['5ae80fc9']
    assert [(name(page), found) for page in WRITTEN for found in commit.findall(page.read_text())] == []


def test_each_release_has_a_few_highlights_then_upgrade_steps_then_corrected_results() -> None:
    _, *releases, _first = (ROOT / 'CHANGELOG.md').read_text().split('\n## ')
    for release in releases:
        version, *parts = release.split('\n### ')
        titles = [part.partition('\n')[0] for part in parts]
        assert titles == ['Highlights', 'Upgrade steps', 'Corrected results'], version
        assert parts[0].count('\n- ') <= HIGHLIGHTS_MAX, version
