"""`/statusz` and `/flagz`: the server's start time, versions and settings, as text or as an object.

Source: apiserver pkg/server/{statusz,flagz}.
"""

from __future__ import annotations

import platform
from collections.abc import Iterable

from kapi.errors import NotAcceptable
from kapi.server.context import Context, Reply
from kapi.server.negotiation import JSON, YAML, Form, clauses
from kapi.server.respond import dump
from kcore.features.gates import Gates
from kcore.meta.objects import Obj
from kcore.meta.times import format_time

GATES = {'/flagz': 'ComponentFlagz', '/statusz': 'ComponentStatusz'}
COMPONENT, GROUP = 'kube-apiserver', 'config.k8s.io'
TEXT = 'text/plain'
CAVEAT = 'Warning: This page is for people, and its format may change.'


def paths(gates: Gates) -> list[str]:
    return [path for path, gate in GATES.items() if gates.is_open(gate)]


def page(ctx: Context, path: str) -> Reply:
    """Raises NotAcceptable."""
    name = path.removeprefix('/')
    fields, lines = _flags(ctx) if name == 'flagz' else _status(ctx)
    for clause in clauses(ctx.raw.headers.get('Accept', '').strip() or TEXT):
        kind, version = clause.param('as'), clause.param('v')
        if clause.media in {TEXT, 'text/*', '*/*'} and not kind:
            text = '\n'.join(('', f'{COMPONENT} {name}', CAVEAT, '', *lines, ''))
            return Reply(text.encode(), content_type=f'{TEXT}; charset=utf-8')
        is_known = (clause.param('g'), kind) == (GROUP, name.title()) and version in {'v1alpha1', 'v1beta1'}
        if is_known and clause.media in {JSON, YAML}:
            if version == 'v1alpha1':
                ctx.warnings.append(f'This version of the {name} endpoint is deprecated. Please use a newer version.')
            obj = {'kind': kind, 'apiVersion': f'{GROUP}/{version}', 'metadata': {'name': COMPONENT}, **fields}
            return Reply(dump(obj, Form(clause.media), ctx.server.gates), content_type=clause.media)
    raise NotAcceptable(f'only the following media types are accepted: {JSON}, {YAML}, {TEXT}')


def _flags(ctx: Context) -> tuple[Obj, Iterable[str]]:
    """No setting holds a secret; they name the files that do."""
    settings = ctx.server.config.model_dump(mode='json')
    flags = {name.replace('_', '-'): _shown(value) for name, value in sorted(settings.items())}
    return {'flags': flags}, (f'{name}={value}' for name, value in flags.items())


def _shown(value: object) -> str:
    if isinstance(value, list):
        return f'[{",".join(map(_shown, value))}]'
    return '' if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def _status(ctx: Context) -> tuple[Obj, Iterable[str]]:
    server = ctx.server
    up_s = max(0, int((server.env.clock.wall() - server.started).total_seconds()))
    listed = sorted(['/healthz', '/livez', '/metrics', '/readyz', '/version', *paths(server.gates)])
    fields = {
        'startTime': format_time(server.started), 'uptimeSeconds': up_s,
        'goVersion': f'python{platform.python_version()}', 'binaryVersion': server.gates.version,
        'emulationVersion': server.gates.release, 'paths': listed,
    }  # fmt: skip
    return fields, (
        f'Started: {server.started:%a %b %e %H:%M:%S UTC %Y}',
        f'Up: {up_s // 3600} hr {up_s // 60 % 60:02} min {up_s % 60:02} sec',
        f'Go version: {fields["goVersion"]}',
        f'Binary version: {server.gates.version}',
        f'Emulation version: {server.gates.release}',
        f'Paths: {" ".join(listed)}',
    )
