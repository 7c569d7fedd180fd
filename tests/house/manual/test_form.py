"""The manual names no commits, and the change log keeps its form."""

import re

from tests.support.manual.pages import DOCS, PAGES, name
from tests.support.paths import ROOT

WRITTEN = [page for page in PAGES if page.parent != DOCS / 'evidence']


def test_no_written_page_names_a_commit() -> None:
    commit = re.compile(r'(?<![\w-])(?=[0-9a-f]*[a-f])(?=[0-9a-f]*\d)[0-9a-f]{7,40}(?![\w-])')
    assert commit.findall('on 5ae80fc9, in web-5d8f7ab-x, 1000000 times, it is effaced') == ['5ae80fc9']
    assert [(name(page), found) for page in WRITTEN for found in commit.findall(page.read_text())] == []


def test_each_release_has_highlights_then_upgrade_steps_then_fixes() -> None:
    _, *releases, _first = (ROOT / 'CHANGELOG.md').read_text().split('\n## ')
    for release in releases:
        version, *parts = release.split('\n### ')
        if '.dev' in version and not parts:
            continue  # a version that has only begun
        titles = [part.partition('\n')[0] for part in parts]
        assert titles in (
            ['Highlights', 'Upgrade steps', 'Fixed'],
            ['Highlights', 'Upgrade steps', 'Security', 'Fixed'],
        ), version


def test_each_release_has_its_date() -> None:
    releases = re.findall(r'^## ([\d.]+)\n\n(.*)', (ROOT / 'CHANGELOG.md').read_text(), re.MULTILINE)
    assert releases
    assert [version for version, line in releases if not re.fullmatch(r'Released on \d{4}-\d\d-\d\d\.', line)] == []
