"""Sphinx's settings for the site."""

import builtins
import re

from docutils.nodes import document
from sphinx.addnodes import pending_xref
from sphinx.application import Sphinx

from kcore import __version__

project = 'Kubeling'
release = __version__
extensions = ['myst_parser', 'sphinx.ext.autodoc']

myst_heading_anchors = 4
myst_heading_slug_func = 'kctl.manual.pages.slug'
smartquotes = False  # it would turn `--flag` into a dash
highlight_language = 'none'

autodoc_default_options = {'members': True, 'undoc-members': True, 'show-inheritance': True}
autodoc_member_order = 'groupwise'
autodoc_preserve_defaults = True
add_module_names = False
toc_object_entries_show_parents = 'hide'
python_maximum_signature_line_length = 80

html_theme = 'furo'
html_title = f'Kubeling {release}'
html_static_path = ['static']
html_css_files = ['manual.css']
html_copy_source = False
html_show_copyright = False


def _as_rst(_app: Sphinx, _kind: str, _name: str, _value: object, _options: object, lines: list[str]) -> None:
    """Convert a docstring to reStructuredText: its inline code, and each entry such as `Raises: …` to a paragraph."""
    text = re.sub(r'`([^`]+)`', r'\\ ``\1``\\ ', '\n'.join(lines))
    entry = re.compile(r'^(\w+(?:, \w+)*:) +(.*(?:\n +\S.*)*)', re.MULTILINE)
    text = entry.sub(lambda found: f'\n{found[1]} {" ".join(found[2].splitlines())}', text)
    lines[:] = text.split('\n')


def _keep_builtins(_app: Sphinx, page: document) -> None:
    """Keep a type such as `object` from becoming a link to some attribute of that name."""
    for reference in page.findall(pending_xref):
        if hasattr(builtins, reference['reftarget']):
            reference.attributes.pop('refspecific', None)


def setup(app: Sphinx) -> None:
    app.connect('autodoc-process-docstring', _as_rst)
    app.connect('doctree-read', _keep_builtins)
