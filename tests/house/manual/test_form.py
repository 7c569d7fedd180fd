"""The manual names no commits, and the change log keeps its form."""

import re

from tests.support.manual.pages import DOCS, PAGES, name
from tests.support.paths import ROOT

WRITTEN = [page for page in PAGES if page.parent != DOCS / 'evidence']


def test_no_written_page_names_a_commit() -> None:
    commit = re.compile(r'(?<![\w-])(?=[0-9a-f]*[a-f])(?=[0-9a-f]*\d)[0-9a-f]{7,40}(?![\w-])')
    assert commit.findall('on 5ae80fc9, in web-5d8f7ab-x, 1000000 times, it is effaced') == ['5ae80fc9']
    assert [(name(page), found) for page in WRITTEN for found in commit.findall(page.read_text())] == []


def test_the_newest_release_is_told_in_full_and_the_others_in_short() -> None:
    _, *releases, _first = (ROOT / 'CHANGELOG.md').read_text().split('\n## ')
    titles = [re.findall(r'^### (.*)', release, re.MULTILINE) for release in releases]
    if '.dev' in releases[0].partition('\n')[0] and not titles[0]:
        del titles[0]  # a version that has only begun
    newest, *earlier = titles
    assert newest in (['Highlights', 'Upgrade steps', 'Fixed'], ['Highlights', 'Upgrade steps', 'Security', 'Fixed'])
    assert [found for found in earlier if found not in (['Highlights'], ['Highlights', 'Security'])] == []


def test_each_release_has_its_date() -> None:
    releases = re.findall(r'^## ([\d.]+)\n\n(.*)', (ROOT / 'CHANGELOG.md').read_text(), re.MULTILINE)
    assert releases
    assert [version for version, line in releases if not re.fullmatch(r'Released on \d{4}-\d\d-\d\d\.', line)] == []
