"""The kinds that the cases write. `kinds.yaml` has their data, and explains the fields."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from kcore.meta.objects import Obj
from tests.lab.rawclient import Request
from tests.twin.session import root_of


@dataclass(frozen=True, slots=True)
class Sample:
    """What the cases know of one kind."""

    plural: str
    object: Obj
    changes: dict[str, list[Obj]]
    edits: Sequence[list[Any]]
    weight: int = 1
    is_namespaced: bool = True
    versions: Sequence[str] = ('v1',)
    """The served versions. The first is that of `object`."""
    variants: Sequence[Obj] = ()
    """Merge patches that make other valid objects."""
    actions: dict[str, Obj] = field(default_factory=dict)
    """The body for each subresource that takes a POST."""
    connections: Sequence[str] = ()
    checks: Sequence[str] = ()
    mutations: Sequence[str] = ()

    @property
    def group(self) -> str:
        return str(self.object['apiVersion'].rpartition('/')[0])

    @property
    def is_custom(self) -> bool:
        return self.group.endswith('.example')


SAMPLES = {
    plural: Sample(plural, **fields)
    for plural, fields in yaml.safe_load(Path(__file__).with_suffix('.yaml').read_text()).items()
}


def collection_of(obj: Obj, namespace: str = '') -> str:
    """The path at which an object is created."""
    plural = f'{obj["kind"].lower()}s'.replace('policys', 'policies').replace('classs', 'classes')
    scope = f'/namespaces/{namespace}' if namespace else ''
    return f'{root_of(obj["apiVersion"])}{scope}/{plural}'


def creation(obj: Obj, namespace: str = '') -> Request:
    """The administrator's request that creates an object."""
    return Request('POST', collection_of(obj, namespace), obj, {'fieldManager': 'setup'})
