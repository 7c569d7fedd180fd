"""What the shell offers for a word: kinds, names, namespaces, contexts and files.

An error of the kubeconfig or the server gives no offers. The shell cannot show it, and the command itself will.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

import click

from kclient.blocking.errors import CommandError, Unreachable
from kclient.errors import ApiError
from kcore.meta.gvk import BadNameError

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from kclient.blocking.discovery import Catalog
    from kclient.blocking.http import Http
    from kcore.meta.discovery import ServedResource

TIMEOUT = '2s'
"""How long each request may keep the prompt waiting."""
METADATA = 'application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json'
OPEN_SESSION = 'kctl.open_session'
"""Key of `click.Context.meta`: the function that opens a `CompletionSession` for a half-typed command."""


class CompletionSession(Protocol):
    """What completion needs of a command's session. The options of that session are completed here."""

    @property
    def catalog(self) -> Catalog: ...

    @property
    def http(self) -> Http: ...

    def namespace_for(self, known: ServedResource) -> str | None: ...

    def kubeconfig_files(self) -> list[Path]: ...

    def close(self) -> None: ...


def files(ctx: click.Context, parameter: click.Parameter, start: str) -> list[CompletionItem]:
    from click.shell_completion import CompletionItem  # noqa: PLC0415 — only the shell's calls need it

    return [CompletionItem(start, type='file')]


def contexts(ctx: click.Context, parameter: click.Parameter, start: str) -> list[str]:
    from kclient.errors import ConfigError  # noqa: PLC0415 — only the shell's calls need these
    from kclient.kubefile import KubeFiles  # noqa: PLC0415
    from kcore.env import Env  # noqa: PLC0415

    def find(session: CompletionSession) -> Iterable[str]:
        return {entry.name for entry in KubeFiles(session.kubeconfig_files(), Env.real()).all('contexts')}

    with suppress(ConfigError):
        return _offers(ctx, start, find)
    return []


def namespaces(ctx: click.Context, parameter: click.Parameter, start: str) -> list[str]:
    return _offers(ctx, start, lambda session: _names(session, 'namespaces'))


def objects(ctx: click.Context, parameter: click.Parameter, start: str) -> list[str]:
    """Kinds for the first argument, and then the names of that kind. After `KIND/`, that kind's names."""
    typed: Sequence[str] = ctx.params.get('args') or ()

    def find(session: CompletionSession) -> Iterable[str]:
        if '/' in start:
            return _slashed(session, start)
        if typed and '/' not in typed[0]:
            return _names(session, typed[0])
        return _kinds(session, start)

    return [word for word in _offers(ctx, start, find) if word not in typed]


def kinds(ctx: click.Context, parameter: click.Parameter, start: str) -> list[str]:
    return _offers(ctx, start, lambda session: _kinds(session, start))


def nodes(ctx: click.Context, parameter: click.Parameter, start: str) -> list[str]:
    return _offers(ctx, start, lambda session: {*_names(session, 'nodes')} - {*(ctx.params.get('args') or ())})


def copied(ctx: click.Context, parameter: click.Parameter, start: str) -> list[str] | list[CompletionItem]:
    """An argument of `cp`: `POD:` if the word begins a pod's name, and otherwise a file."""
    found = _offers(ctx, start, lambda session: [f'{name}:' for name in _names(session, 'pods')]) if start else []
    return found or files(ctx, parameter, start)


def pods(ctx: click.Context, parameter: click.Parameter, start: str) -> list[str]:
    """The first argument of `logs`, `exec` and `port-forward`: a pod's name, or `KIND/NAME`."""
    if ctx.params.get('args'):
        return []
    return _offers(ctx, start, lambda session: _slashed(session, start) if '/' in start else _names(session, 'pods'))


def _kinds(session: CompletionSession, start: str) -> set[str]:
    resources = [known.resource for known in session.catalog.preferred() if 'get' in known.verbs]
    return {resource.qualified if '.' in start else resource.plural for resource in resources}


def _slashed(session: CompletionSession, start: str) -> list[str]:
    kind = start.partition('/')[0]
    return [f'{kind}/{name}' for name in _names(session, kind)]


def _names(session: CompletionSession, kind: str) -> list[str]:
    known = session.catalog.find(kind)
    listed = session.http.get(known.resource.path(session.namespace_for(known)), accept=METADATA)
    return [item['metadata']['name'] for item in listed.get('items') or ()]


def _offers(ctx: click.Context, start: str, find: Callable[[CompletionSession], Iterable[str]]) -> list[str]:
    session: CompletionSession = ctx.meta[OPEN_SESSION](ctx)
    with closing(session), suppress(CommandError, ApiError, Unreachable, BadNameError):
        return sorted(word for word in find(session) if word.startswith(start))
    return []
