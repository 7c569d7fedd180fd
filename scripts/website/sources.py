"""Prepares Sphinx's sources: the repository's pages with their generated reference, the navigation, and the API."""

import os
import re
import shutil
from functools import partial
from pathlib import Path

import kubeling
from kctl.main import cli
from kctl.manual.pages import with_reference
from tests.support.paths import ROOT

PAGES = ('*.md', 'docs/**/*.md', 'examples/**/README.md', 'bench/README.md', 'tests/README.md')
"""The patterns of all pages in the repository."""
MODULES = [name for name in kubeling.__all__ if name != '__version__']
LINK = re.compile(r'(?P<label>\[[^][]*\])\((?!\w+://)(?P<path>[^)#\s]+)(?P<anchor>#[^)]*)?\)')
"""A link to a file or a folder of the repository."""
LISTED = re.compile(r'^\| \[([^]]+)\]\(([^)#]+\.md)\)', re.MULTILINE)
"""The label and the file of a row that lists a whole page in an index."""
API_PAGE = """# `kubeling.{module}`

[Python API](../python-api.md#kubeling{module}) has an example, and says what is stable.

```{{eval-rst}}
.. automodule:: kubeling.{module}
   {options}
```
"""
API_OPTIONS = {'store': ':exclude-members: Env'}  # the page of `client` describes it


def pages() -> list[Path]:
    """The pages of the checkout. Hidden folders are left out, because tools put a README into their caches."""
    found = (page for pattern in PAGES for page in ROOT.glob(pattern))
    return sorted(page for page in found if not any(part.startswith('.') for part in page.relative_to(ROOT).parts))


def as_index(path: str) -> str:
    """The path under which the site has a page. A README is the index of its folder."""
    return re.sub(r'\bREADME\.md$', 'index.md', path)


def toctree(entries: list[str], caption: str = '') -> str:
    """The directive that puts pages into the sidebar, below the page that contains it."""
    options = [':hidden:', f':caption: {caption}'] if caption else [':hidden:']
    return '\n'.join(['', '```{toctree}', *options, '', *entries, '```', ''])


def navigation(index: str) -> str:
    """The sidebar, with the groups and the order of the manual's index."""
    trees = [toctree([f'All pages <{as_index("docs/README.md")}>'])]
    for group in index.split('\n## ')[1:]:
        entries = [
            f'{label.replace("`", "")} <{as_index(os.path.normpath(f"docs/{file}"))}>'
            for label, file in LISTED.findall(group)
        ]
        trees.append(toctree(entries, caption=group.partition('\n')[0]))
    return ''.join(trees)


def _additions(page: Path, text: str) -> str:
    """Return a page's text with the navigation and the links that only the site has."""
    if page == ROOT / 'README.md':
        return text + navigation((ROOT / 'docs/README.md').read_text())
    if page.name == 'README.md' and page.parent.parent == ROOT / 'docs':
        return text + toctree([file for _, file in LISTED.findall(text)])
    if page == ROOT / 'docs/python-api.md':
        for module in MODULES:
            heading = f'\n## `kubeling.{module}`\n'
            text = text.replace(heading, f'{heading}\nThe [reference](api/{module}.md) has all signatures.\n')
        return text + toctree([f'api/{module}.md' for module in MODULES])
    return text


def write(folder: Path) -> None:
    """Write all sources into an empty folder, in the layout of the repository."""
    for page in pages():
        text = with_reference(page.read_text(), cli)
        text = LINK.sub(partial(_link_on_site, page, folder), text)
        target = folder / as_index(str(page.relative_to(ROOT)))
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(_additions(page, text))
    (folder / 'docs/api').mkdir()
    for module in MODULES:
        (folder / f'docs/api/{module}.md').write_text(
            API_PAGE.format(module=module, options=API_OPTIONS.get(module, ''))
        )


def _link_on_site(page: Path, folder: Path, link: re.Match[str]) -> str:
    """A page's link as the site has it. A picture or an example that it leads to is copied into the sources."""
    linked = Path(os.path.normpath(page.parent / link['path']))
    path = linked.relative_to(ROOT)
    if linked.is_dir():  # the site cannot show a folder
        label = link['label'][1:-1]
        return f'`{path}`' if str(path).endswith(label) else f'{label} (`{path}`)'
    if linked.suffix != '.md':
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(linked, folder / path)
    return f'{link["label"]}({as_index(link["path"])}{link["anchor"] or ""})'
