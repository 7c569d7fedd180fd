"""The reference of the components' flags, generated from their settings."""

import re
from collections.abc import Iterator
from typing import Literal, get_args, get_origin

from kcore.settings import Setting
from kstore.standalone import sources, unsupported
from kubeling.cluster.settings.components import ENTRY_POINTS, EntryPoint
from kubeling.cluster.settings.layout import Role

TITLES: dict[Role, str] = {
    'store': 'Store',
    'api': 'API server',
    'manager': 'Controller manager and scheduler',
    'node': 'Node agent',
    'simulator': 'Node simulator',
    'registry': 'Registry',
}


def default(field: Setting) -> str:
    """A setting's default as a cell of the table, in the form that its flag takes."""
    if field.is_required():
        return 'required'
    value = field.default
    match value:
        case bool():
            return 'on' if value else 'off'
        case float():
            value = str(value).removesuffix('.0')
        case tuple():
            value = ','.join(value)
        case dict():
            value = ','.join(f'{k}={v}' for k, v in value.items())
    return '' if value in {None, ''} else f'`{value}`'


def meaning(field: Setting) -> str:
    """A setting's description as a cell of the table, with its choices."""
    text = re.sub(r'[|<*]', r'\\\g<0>', field.description)
    if get_origin(field.annotation) is Literal:
        text += f' One of {", ".join(f"`{value}`" for value in get_args(field.annotation))}.'
    return text


def section(title: str, entry: EntryPoint) -> Iterator[str]:
    _, settings = entry.load()
    yield f'## {title}\n'
    yield f'Command: `python -m {entry.package}`. Variables: `{settings.env_prefix}*`.\n'
    yield '| flag | default | meaning |\n|---|---|---|'
    for name, field in settings.model_fields.items():
        negation = '[no-]' if field.annotation is bool else ''
        yield f'| `--{negation}{name.replace("_", "-")}` | {default(field)} | {meaning(field)} |'
    yield ''


def etcd_section() -> Iterator[str]:
    yield "## Store with etcd's flags\n"
    yield 'Command: [`kstore`](../operate/kstore.md). Variables: `ETCD_*`.'
    yield 'Any flag may have the prefix `experimental-`.\n'
    yield '| flag | default | meaning |\n|---|---|---|'
    for name, field in sources.SUPPORTED.items():
        yield f'| `--{name}` | {default(field)} | {meaning(field)} |'
    fixed = ', '.join(f'`--{name}={value}`' for name, value in sorted(unsupported.FIXED.items()))
    yield f'\nThese describe what the store always does: {fixed}.'
    yield 'Other values, and the other flags of etcd, are [ignored or refused](../operate/kstore.md#flags).\n'


def reference() -> str:
    """The Markdown of one table for each component."""
    sections = (line for role, title in TITLES.items() for line in section(title, ENTRY_POINTS[role]))
    return '\n'.join([*sections, *etcd_section()])
