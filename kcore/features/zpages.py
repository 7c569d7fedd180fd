"""What a component shows at `/statusz` and `/flagz`. Source: apiserver pkg/server/{statusz,flagz}."""

import platform
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import NamedTuple

from kcore.features.gates import Gates
from kcore.meta.objects import Obj
from kcore.meta.times import format_time

GATES = {'/flagz': 'ComponentFlagz', '/statusz': 'ComponentStatusz'}
CAVEAT = 'Warning: This page is for people, and its format may change.'


class Page(NamedTuple):
    name: str
    fields: Obj
    """The page's fields, for a structured response."""
    lines: list[str]

    def text(self, component: str) -> str:
        return '\n'.join(('', f'{component} {self.name}', CAVEAT, '', *self.lines, ''))


def paths(gates: Gates) -> list[str]:
    return [path for path, gate in GATES.items() if gates.is_enabled(gate)]


def flagz(settings: Mapping[str, object]) -> Page:
    flags = {name.replace('_', '-'): _shown(value) for name, value in sorted(settings.items())}
    return Page('flagz', {'flags': flags}, [f'{name}={value}' for name, value in flags.items()])


def _shown(value: object) -> str:
    if isinstance(value, list):
        return f'[{",".join(map(_shown, value))}]'
    if value is None:
        return ''
    return str(value).lower() if isinstance(value, bool) else str(value)


def statusz(gates: Gates, started: datetime, now: datetime, others: Iterable[str]) -> Page:
    """Build the page `/statusz`. `others` are the component's other paths, which the page lists."""
    up_s = max(0, int((now - started).total_seconds()))
    listed = sorted([*others, *paths(gates)])
    fields = {
        'startTime': format_time(started),
        'uptimeSeconds': up_s,
        'goVersion': f'python{platform.python_version()}',
        'binaryVersion': gates.version,
        'emulationVersion': gates.release,
        'paths': listed,
    }
    lines = [
        f'Started: {started:%a %b %e %H:%M:%S UTC %Y}',
        f'Up: {up_s // 3600} hr {up_s // 60 % 60:02} min {up_s % 60:02} sec',
        f'Go version: {fields["goVersion"]}',
        f'Binary version: {gates.version}',
        f'Emulation version: {gates.release}',
        f'Paths: {" ".join(listed)}',
    ]
    return Page('statusz', fields, lines)
