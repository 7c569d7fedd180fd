"""What the manual refers to exists: pages, headings, files, messages, settings and figures."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from kctl.main import VERBS
from kctl.manual import delays
from kctl.manual.pages import GROUPS, headings, slug, topics
from tests.support.manual.pages import DOCS, PACKAGES, PAGES, name, prose, sources, spans, text_of
from tests.support.paths import ROOT, SUITES

FOLDERS = '|'.join([*(package.name for package in PACKAGES), 'bench', 'docs', 'examples', 'scripts', 'tests'])
PATH = re.compile(rf'(?<![\w/.-])(?:\./)?((?:{FOLDERS})/[\w./*-]*[\w*/])(?![\w/]*<)')
MADE_BY_THE_READER = {
    'examples/monitoring/ca.crt',
    'examples/monitoring/data',
    'kapi/kinds/GROUP/KIND.py',
    'tests/released/VERSION.txt',
}
GENERATED = re.compile(r'<!-- bench .*?<!-- end -->', re.DOTALL)
"""The tables of benchmarks, whose cases have names such as `kstore/get/1`."""
IN_GROUP = f'(?:(?:{"|".join(GROUPS)})/)'
NUMBER = re.compile(r'\d+(?:[.,]\d+)*')


def anchors(page: Path) -> set[str]:
    return {slug(heading['title']) for heading in headings(text_of(page))}


def links(text: str) -> list[str]:
    """The targets of the links that stay in the repository."""
    outside_code = re.sub(r'`[^`]+`', '', prose(text))
    return re.findall(r'\]\((?!https?://)([^)]+)\)', outside_code)


def broken_links(page: Path) -> Iterator[str]:
    for link in links(text_of(page)):
        path, _, anchor = link.partition('#')
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            yield link


def test_every_link_leads_to_a_file_and_a_heading() -> None:
    broken = [f'{name(page)}: {link}' for page in PAGES for link in broken_links(page)]
    assert not broken, '\n'.join(broken)


def test_a_missing_page_and_a_missing_heading_are_found(tmp_path: Path) -> None:
    page = tmp_path / 'a.md'
    page.write_text("# The `store`'s log\n[a](a.md#the-stores-log) [b](b.md) [c](#comment)\n```sh\n# comment\n```\n")
    assert list(broken_links(page)) == ['b.md', '#comment']


def test_the_index_lists_every_page_once_in_the_group_of_its_folder() -> None:
    _, *sections = (DOCS / 'README.md').read_text().split('\n## ')
    for group, section in zip(GROUPS, sections, strict=True):
        listed = [DOCS / link for link in links(section) if re.fullmatch(rf'{IN_GROUP}[\w-]+\.md', link)]
        assert sorted(listed) == sorted((DOCS / group).glob('*.md'))
    # Released versions name docs/python-api.md as the definition of the stable API, so it keeps that path.
    assert sorted(page.name for page in DOCS.glob('*.md')) == ['README.md', 'python-api.md']


def test_every_path_that_a_page_names_exists() -> None:
    named = {(name(page), path) for page in PAGES for path in PATH.findall(GENERATED.sub('', page.read_text()))}
    assert {path for _, path in named} >= MADE_BY_THE_READER
    assert [path for path in MADE_BY_THE_READER if 'GROUP' not in path and not (ROOT / path).parent.is_dir()] == []
    missing = [f'{page}: {path}' for page, path in named if path not in MADE_BY_THE_READER and not any(ROOT.glob(path))]
    assert not missing, '\n'.join(sorted(missing))


def test_every_page_and_section_that_the_code_names_exists() -> None:
    programs = [file for folder in ('scripts', 'bench', *SUITES) for file in ROOT.glob(f'{folder}/**/*.py')]
    others = [*programs, *ROOT.glob('kapi/addons/*.yaml')]
    missing = []
    for file, text in [*sources(), *((file, file.read_text()) for file in others)]:
        for section, page in (
            re.findall(rf'(?:"([\w ]+)" in )?\bdocs/((?:evidence/|{IN_GROUP})?[a-z-]+\.md)', text)
            if 'docs/' in text
            else ()
        ):
            if not (DOCS / page).exists() or (section and f'# {section}\n' not in (DOCS / page).read_text()):
                missing.append((name(file), page, section))
    assert missing == []


def test_every_topic_and_section_that_help_is_asked_for_exists() -> None:
    missing = []
    for file, text in [*sources(), *((page, text_of(page)) for page in PAGES)]:
        for topic, anchor in re.findall(r'kctl help ([a-z][\w/-]*)(?:#([\w-]+))?', text):
            if topic in VERBS and not anchor:
                continue
            if topic not in topics() or (anchor and anchor not in anchors(ROOT / topics()[topic])):
                missing.append((name(file), topic, anchor))
    assert missing == []


def pages_in_messages(source: str) -> list[str]:
    """The paths of pages in those strings of a module that are no docstrings."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    strings = [node.value for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    return re.findall(rf'\bdocs/{IN_GROUP}?[a-z-]+\.md', ' '.join(map(str, strings)))


def test_no_message_names_a_file_of_the_manual() -> None:
    """An installed Kubeling has no `docs` folder, so a message says `kctl help TOPIC`."""
    assert pages_in_messages('"""See docs/a.md."""\nprint(f"{x}: see docs/run/b.md")') == ['docs/run/b.md']
    mentions = [file for file, text in sources() if 'docs/' in text]
    assert [(name(file), page) for file in mentions for page in pages_in_messages(file.read_text())] == []


def test_the_product_has_every_message_that_troubleshooting_quotes() -> None:
    tables = re.findall(
        r'^\| message.*\n.*\n((?:\|.*\n)+)', (DOCS / 'operate/troubleshooting.md').read_text(), re.MULTILINE
    )
    quoted = [message for row in ''.join(tables).splitlines() for message in spans(row.split('|')[1])]
    code = ''.join(text for _, text in sources())
    code += ''.join((ROOT / 'scripts' / name).read_text() for name in ('_python.sh', 'bootstrap.py'))
    assert quoted
    assert [message for message in quoted if message not in code] == []


def test_every_variable_of_a_component_that_a_page_names_is_a_flag() -> None:
    flags = {
        f'{prefix}_{flag.upper().replace("-", "_")}'
        for prefix, table in re.findall(
            r'(?s)Variables: `(\w+)_\*`(.*?)(?=\n## |\Z)', text_of(DOCS / 'reference/flags.md')
        )
        for flag in re.findall(r'\n\| `--(?:\[no-\])?([\w-]+)', table)
    }
    variable = re.compile(r'\bK(?:API|CONTROL|NODE|SIMULATOR|STORE)_\w+')
    assert {found for page in PAGES for found in variable.findall(page.read_text())} - flags == set()


def test_each_figure_of_the_readme_stands_in_the_section_that_it_links_to() -> None:
    rows = re.findall(r'^\| \[.*', (ROOT / 'README.md').read_text(), re.MULTILINE)
    assert rows
    for row in rows:
        [link] = links(row)
        path, _, anchor = link.partition('#')
        sections = (ROOT / path).read_text().split('\n## ')
        [section] = [text for text in sections if slug(text.partition('\n')[0]) == anchor]
        assert set(NUMBER.findall(row)) - set(NUMBER.findall(section)) == set(), f'update README.md from {link}'


def test_the_repository_shows_the_generated_table_of_delays():
    page = (ROOT / 'docs/reference/divergences.md').read_text()
    table = page.partition('<!-- generated delays -->')[2].partition('<!-- end -->')[0]
    assert table.strip() == delays.reference(), 'paste the result of kctl.manual.delays.reference() into the page'
