"""The built-in add-ons as data: one manifest each, named like its file. `kapi/loops/addons.py` installs them."""

from collections.abc import Iterable
from importlib import resources

import yaml

from kcore.contracts.addons import ADDON_MANAGER as ADDON_MANAGER
from kcore.meta.objects import Obj, annotations_of, namespace_of

NAMESPACES = ('', 'kube-system')
"""The namespaces of built-in objects.

Elsewhere the name of the field manager means nothing, since any client can take it.
"""
REPLACES_ANNOTATION = 'kubeling.dev/replaces-built-in'
"""Annotation of a user's object that has replaced a built-in one: `default` if that was the default class."""
DEFAULT_MARK = '/is-default-class'
NEW_CLUSTERS_ONLY = 'kubeling.dev/default-in-new-clusters-only'
"""Annotation in a manifest: a cluster that has run before gets the class without its default mark."""


def names() -> list[str]:
    return sorted(f.name.removesuffix('.yaml') for f in resources.files(__name__).iterdir() if f.name.endswith('.yaml'))


def manifest(name: str) -> bytes:
    return (resources.files(__name__) / f'{name}.yaml').read_bytes()


def objects(name: str) -> list[Obj]:
    """The objects of an add-on. A document may be a list of them, which then share YAML anchors."""
    documents = filter(None, yaml.load_all(manifest(name), yaml.CSafeLoader))
    return [obj for found in documents for obj in (found if isinstance(found, list) else [found])]


def marked(wanted: Obj, others: Iterable[Obj], *, default: bool) -> Obj:
    """The add-on's object as it is to be stored.

    It stays marked as the default class only with `default`, and if none of `others` is.
    """
    notes = {key: value for key, value in annotations_of(wanted).items() if key != NEW_CLUSTERS_ONLY}
    for mark in [key for key in notes if key.endswith(DEFAULT_MARK)]:
        if not default or any(annotations_of(other).get(mark) == 'true' for other in others):
            del notes[mark]
    meta = {key: value for key, value in (wanted['metadata'] | {'annotations': notes}).items() if value}
    return wanted | {'metadata': meta}


def managers(obj: Obj) -> set[str]:
    """The managers of the object's fields apart from its status."""
    return {
        entry.get('manager') for entry in obj['metadata'].get('managedFields') or () if not entry.get('subresource')
    }


def is_built_in(obj: Obj) -> bool:
    """Whether the object is one that Kubeling adds to upstream's defaults. A user may have edited it."""
    return (
        namespace_of(obj) in NAMESPACES
        and ADDON_MANAGER in managers(obj)
        and REPLACES_ANNOTATION not in annotations_of(obj)
    )


def is_untouched(obj: Obj) -> bool:
    """Whether the object is built in, and no user has changed it."""
    return is_built_in(obj) and len(managers(obj)) == 1
