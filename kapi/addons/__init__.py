"""The built-in add-ons as data: one manifest each, named like its file. `kapi/loops/addons.py` installs them."""

from __future__ import annotations

from importlib import resources

import yaml

from kcore.meta.objects import Obj

MANAGER = 'kubeling-addons'
"""The field manager of the add-ons' objects."""


def names() -> list[str]:
    return sorted(f.name.removesuffix('.yaml') for f in resources.files(__name__).iterdir() if f.name.endswith('.yaml'))


def manifest(name: str) -> bytes:
    return (resources.files(__name__) / f'{name}.yaml').read_bytes()


def objects(name: str) -> list[Obj]:
    return [obj for obj in yaml.load_all(manifest(name), yaml.CSafeLoader) if obj]


def is_untouched(obj: Obj) -> bool:
    """Whether the object is one that Kubeling adds to upstream's defaults, and no user has changed it."""
    entries = obj['metadata'].get('managedFields') or ()
    return {entry.get('manager') for entry in entries if not entry.get('subresource')} == {MANAGER}
