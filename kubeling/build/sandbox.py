"""Chooses the sandbox of a build. The rest of the builder uses it without knowing its kind."""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass

from knode.node.linux import userns
from knode.node.linux.userns import Ids
from kubeling.build.cache import Cache, key_of
from kubeling.build.errors import BuildError
from kubeling.build.forms import LayerForm, OverlayForm, PlainForm
from kubeling.build.hints import IDS_VARIABLE, WITH_RANGE, Advice
from kubeling.build.runners import NamespaceRunner, OneIdRunner, Runner, TracingRunner


@dataclass(frozen=True, slots=True)
class BuildSandbox:
    """The means with which a build writes files and runs commands."""

    ids: Ids
    """The user ids of the build's child processes."""
    form: LayerForm
    runner: Runner

    @property
    def advice(self) -> Advice:
        """The advice for steps that fail because of these user ids."""
        return WITH_RANGE if self.ids is Ids.RANGE else {}


def available_ids() -> Ids:
    """The best kind of user ids that this machine gives a build. Raises BuildError."""
    if sys.platform != 'linux':
        raise BuildError('building images needs Linux')
    return userns.available() or Ids.TRACED


def choose(cache: Cache) -> BuildSandbox:
    """The sandbox that the environment names, or else the strongest that works in this cache. Raises BuildError."""
    wanted = os.environ.get(IDS_VARIABLE)
    refusal = f'{IDS_VARIABLE} is {wanted}' if wanted == Ids.TRACED else _namespace_refusal(cache)
    possible = [Ids.TRACED] if refusal else list(dict.fromkeys((available_ids(), Ids.SINGLE, Ids.TRACED)))
    if wanted and wanted not in possible:
        reason = f': {refusal}' if refusal else ''
        raise BuildError(f'{IDS_VARIABLE} must be {" or ".join(possible)} on this machine{reason}')
    ids = Ids(wanted or possible[0])
    if ids is Ids.TRACED:
        return BuildSandbox(ids, PlainForm(), TracingRunner(cache.env.disk, refusal))
    if ids is Ids.SINGLE:
        return BuildSandbox(ids, PlainForm(), OneIdRunner())
    return BuildSandbox(ids, OverlayForm(ids), NamespaceRunner())


def _namespace_refusal(cache: Cache) -> str:
    """Why namespaces cannot run images from the cache; empty if they can. The cache remembers a success."""
    key = key_of('namespaces work', available_ids(), os.uname(), cache.root.stat().st_dev)
    if cache.recall(key):
        return ''
    from knode.runtime.choice import namespace_refusal  # noqa: PLC0415 — most builds find the record

    draft = cache.draft()
    refusal = namespace_refusal(draft).replace(str(draft), str(cache.root.parent))
    if not refusal:
        cache.record(key, {'works': True})
    return refusal
