"""Tells the user which file a refused object came from, and whether that file is a template."""

import re
from collections.abc import Sequence
from pathlib import Path

from kclient.blocking.manifests import Manifest
from kcore.meta.objects import Obj, name_of, namespace_of
from kubeling import files

_MARKUP = re.compile(rb'#@|\{\{|\$\{')
"""The beginning of an expression of ytt, of Go's or Jinja's templates, or of envsubst."""


def source_of(obj: Obj, manifests: Sequence[Manifest]) -> Path | None:
    """The file or kustomization that has an object. For a namespace that none has, it is one that uses it."""
    found = [manifest for manifest in manifests if manifest.obj == obj]
    if obj['kind'] == 'Namespace':
        found += [manifest for manifest in manifests if namespace_of(manifest.obj) == name_of(obj)]
    return Path(found[0].source) if found else None


def with_advice(complaint: str, source: Path) -> str:
    """A complaint about a file, with advice if the file looks like a template."""
    markup = _MARKUP.search(files.read_argument_file(source)) if source.is_file() else None
    if markup is None:
        return complaint
    advice = 'If it is one, render it first, and pass the result.'
    return f'{complaint}\nWith its `{markup[0].decode()}`, {source} looks like a template. {advice}'
