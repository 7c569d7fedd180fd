"""Docker's `--format` for objects and for tables. Source: Docker's manual, "Format command and log output"."""

import json
import re
from collections.abc import Mapping, Sequence

from kcore.columns import Columns
from kcore.meta.objects import Obj
from kubeling.text.gotemplate import render


def inspected(objects: Sequence[Obj], template: str) -> str:
    """The output of `inspect`. Raises CommandError."""
    if template == 'json':
        return render('{{json .}}', list(objects))
    if template:
        return '\n'.join(render(template, one) for one in objects)
    return json.dumps(objects, indent=4, ensure_ascii=False)


def listed(rows: Sequence[Obj], headings: Mapping[str, str], template: str) -> list[str]:
    """The lines of a list. headings: those of the default columns, by field. Raises CommandError."""
    if template in {'', 'table'}:
        template = 'table ' + '\t'.join('{{.' + name + '}}' for name in headings)
    elif template == 'json':
        template = '{{json .}}'
    template = template.replace(r'\t', '\t').replace(r'\n', '\n')
    if not template.startswith('table'):
        return [render(template, row) for row in rows]
    first = {name: name.upper() for name in re.findall(r'\.(\w+)', template)} | dict(headings)
    cells = template.removeprefix('table').strip(' ')
    return Columns().format([render(cells, row).split('\t') for row in (first, *rows)])
