"""Output formats: the server's Table, YAML, JSON, names, custom columns and JSONPath."""

import json
import re
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import click

from kclient.blocking.errors import CommandError, UnsupportedUsage
from kcore import goyaml
from kcore.columns import Columns
from kcore.escaping import for_terminal, raw
from kcore.gojson import with_go_escapes
from kcore.meta.objects import Obj
from kubeling.files import read_argument_text

FORMATS = ('name', 'yaml', 'json', 'jsonpath', 'jsonpath-as-json', 'jsonpath-file', 'custom-columns')
KUBECTL_FORMATS = ('go-template', 'go-template-file', 'template', 'templatefile', 'kyaml')


class TablePrinter:
    """Prints server-side Tables of one resource, then the rows of its watch."""

    def __init__(
        self,
        *,
        wide: bool = False,
        namespaces: bool = False,
        show_labels: bool = False,
        headers: bool = True,
        prefix: str = '',
    ) -> None:
        self._wide = wide
        self._namespaces = namespaces
        self._show_labels = show_labels
        self._headers = headers
        self._prefix = prefix
        self._columns = Columns()
        self._definitions: list[Obj] = []
        self._label_columns: Sequence[str] = ()

    def with_labels(self, keys: Sequence[str]) -> TablePrinter:
        """Further columns with the values of these labels (-L)."""
        self._label_columns = keys
        return self

    def lines(self, table: Obj) -> list[str]:
        """Text of a table; the header comes with the first one that has rows."""
        self._definitions = table.get('columnDefinitions') or self._definitions
        rows = [self._row(r) for r in table.get('rows') or ()]
        if not rows:
            return []
        if self._headers:
            self._headers = False
            rows.insert(0, self._header())
        return self._columns.format(rows)

    def _shown(self) -> list[int]:
        return [i for i, d in enumerate(self._definitions) if self._wide or not d.get('priority')]

    def _header(self) -> list[str]:
        names = [str(self._definitions[i]['name']).upper() for i in self._shown()]
        names += [key.rpartition('/')[2].upper() for key in self._label_columns]
        return [*(['NAMESPACE'] if self._namespaces else []), *names, *(['LABELS'] if self._show_labels else [])]

    def _row(self, row: Obj) -> list[str]:
        cells = row.get('cells') or []
        meta = (row.get('object') or {}).get('metadata') or {}
        labels = meta.get('labels') or {}
        text = [cell_text(cells[i]) for i in self._shown() if i < len(cells)]
        if self._prefix and text:
            text[0] = f'{self._prefix}/{text[0]}'
        text += [labels.get(key) or '' for key in self._label_columns]
        if self._show_labels:
            text.append(','.join(sorted(f'{k}={v}' for k, v in labels.items())) or '<none>')
        return [*([str(meta.get('namespace') or '')] if self._namespaces else []), *text]


def cell_text(value: Any) -> str:
    if value is None:
        return ''
    if isinstance(value, bool):
        return 'true' if value else 'false'
    text = str(value)
    if text.isprintable():
        return text
    first_line, *others = re.split('[\f\n\r]', text, maxsplit=1)
    return for_terminal(first_line) + ('...' if others else '')


def without_managed_fields(obj: Obj) -> Obj:
    meta = obj.get('metadata')
    if not isinstance(meta, dict) or 'managedFields' not in meta:
        return obj
    return {**obj, 'metadata': {k: v for k, v in meta.items() if k != 'managedFields'}}


def as_list(items: Iterable[Obj]) -> Obj:
    return {'apiVersion': 'v1', 'items': list(items), 'kind': 'List', 'metadata': {'resourceVersion': ''}}


def to_yaml(obj: Any) -> str:
    """An object as YAML with sorted keys, as kubectl prints it."""
    return goyaml.dump(obj)


def to_json(obj: Any) -> str:
    """An object as JSON with sorted keys, indented by four blanks."""
    return with_go_escapes(json.dumps(obj, indent=4, sort_keys=True, ensure_ascii=False)) + '\n'


def label(obj: Obj) -> str:
    """An object's kind and name as kubectl prints them: `deployment.apps/hello`."""
    group = obj['apiVersion'].rpartition('/')[0]
    return f'{obj["kind"].lower()}{"." if group else ""}{group}/{obj["metadata"].get("name", "")}'


def in_order(items: list[Obj], path: str, object_of: Callable[[Obj], Obj]) -> list[Obj]:
    """Sort items by the field at `path`, if given: those without it, then numbers and quantities, then text."""

    def values_of(item: Obj) -> list[Any]:
        from kclient.blocking import jsonpath  # noqa: PLC0415 — most commands have no path to compile

        return jsonpath.find(jsonpath.relaxed(path), object_of(item))

    def key(item: Obj) -> tuple[int, Any]:
        from kcore.meta import quantity  # noqa: PLC0415 — with `decimal`, it would delay each `kctl get`

        found = values_of(item)
        if not found or found[0] is None:
            return 0, 0
        try:
            return 1, quantity.parse(str(found[0]))
        except ValueError:
            return 2, str(found[0])

    if path and items and not any(map(values_of, items)):
        raise CommandError(f'couldn\'t find any field with path "{path}" in the list of objects')
    return sorted(items, key=key) if path else items


def _columns(spec: str) -> list[tuple[str, str]]:
    """The titles and paths of `NAME:.metadata.name,NODE:.spec.nodeName`. Raises CommandError."""
    from kclient.blocking import jsonpath  # noqa: PLC0415

    columns: list[tuple[str, str]] = []
    for part in _split_commas(spec):
        title, colon, path = part.partition(':')
        if not colon or not path:
            raise CommandError(f'unexpected custom-columns spec: {part}, expected <header>:<json-path-expr>')
        columns.append((title, jsonpath.relaxed(path)))
    return columns


def _split_commas(spec: str) -> Iterable[str]:
    """Split at the commas outside brackets."""
    depth = 0
    start = 0
    for i, c in enumerate(spec):
        depth += (c in '[(') - (c in '])')
        if c == ',' and depth == 0:
            yield spec[start:i]
            start = i + 1
    yield spec[start:]


def as_go_prints(value: Any) -> str:
    """A value in the form of Go's `%v`."""
    if value is None:
        return '<nil>'
    if isinstance(value, bool):
        return 'true' if value else 'false'
    if isinstance(value, dict):
        return f'map[{" ".join(f"{k}:{as_go_prints(v)}" for k, v in sorted(value.items()))}]'
    if isinstance(value, list):
        return f'[{" ".join(map(as_go_prints, value))}]'
    return str(value)


class Format:
    """The value of -o. It prints whole objects; the formats `wide` and none are the caller's. Raises CommandError."""

    def __init__(self, output: str, *, tables: bool = False, headers: bool = True, managed: bool = False) -> None:
        name, _, self._template = output.partition('=')
        self.name = name.lower()
        self._managed = managed
        self._first = True
        allowed = sorted((*FORMATS, *(('wide', 'custom-columns-file') if tables else ())))
        if self.name in KUBECTL_FORMATS:
            raise UnsupportedUsage(f'the output format {self.name} is for kubectl')
        if name and self.name not in allowed:
            problem = f'unable to match a printer suitable for the output format "{output}"'
            raise CommandError(f'{problem}, allowed formats are: {",".join(allowed)}')
        if self.name.startswith('jsonpath') and not self._template:
            raise CommandError('template format specified but no template given')
        if self.name.endswith('-file'):
            self._read(read_argument_text(Path(self._template)))
        if self.name.startswith('jsonpath'):
            self._by_paths([], {})  # a mistake shows before anything is changed
        self._columns = _columns(self._template) if self.name == 'custom-columns' else []
        self._headers = headers or name.lower() == 'custom-columns-file'  # kubectl always prints a file's headers
        self._widths = Columns()

    def _read(self, text: str) -> None:
        """Parse a file of custom columns, which has their titles in its first line and their paths in the second."""
        self.name = self.name.removesuffix('-file')
        self._template = text
        if self.name == 'custom-columns':
            titles, paths, *_ = (line.split() for line in (*text.splitlines(), '', ''))
            if len(titles) != len(paths):
                raise CommandError(f'the file of columns has {len(titles)} titles and {len(paths)} paths')
            self._template = ','.join(map(':'.join, zip(titles, paths, strict=True)))

    def print(self, obj: Obj) -> None:
        self._print([obj], single=True)

    def print_list(self, items: Sequence[Obj], **fields: Any) -> None:
        """Print objects as a List. fields: replace those of the List."""
        self._print(items, single=False, **fields)

    def _print(self, items: Sequence[Obj], *, single: bool, **fields: Any) -> None:
        kept = self._managed or self.name not in ('yaml', 'json')  # a template gets what it asks for
        items = items if kept else [without_managed_fields(item) for item in items]
        with raw():
            click.echo(self._text(items, items[0] if single else as_list(items) | fields), nl=False, color=True)
        self._first = False

    def _text(self, items: Sequence[Obj], whole: Obj) -> str:
        match self.name:
            case 'name':
                return ''.join(f'{label(item)}\n' for item in items)
            case 'yaml':
                return ('' if self._first else '---\n') + to_yaml(whole)
            case 'json':
                return to_json(whole)
            case _:
                return self._by_paths(items, whole)

    def _by_paths(self, items: Sequence[Obj], whole: Obj) -> str:
        from kclient.blocking import jsonpath  # noqa: PLC0415

        match self.name:
            case 'jsonpath':
                return jsonpath.render(self._template, whole)
            case 'jsonpath-as-json':
                return jsonpath.render(self._template, whole, to_json)
            case _:
                rows = [[title for title, _ in self._columns]] if self._headers and self._first else []
                for item in items:
                    found = [jsonpath.find(path, item) for _, path in self._columns]
                    texts = (','.join(map(as_go_prints, each)) if each else '<none>' for each in found)
                    rows.append([for_terminal(text) for text in texts])
                return ''.join(f'{line}\n' for line in self._widths.format(rows))
