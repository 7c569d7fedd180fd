"""The interfaces through which the registry converts between the versions of a custom kind."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from kapi.schemas.structural import StructuralSchema
from kapi.storage.entries import CacheEntry
from kcore.meta.objects import Obj


class Conversion(Protocol):
    """How objects that are stored in one version are seen in another (custom resources)."""

    storage_version: str
    """The version in which objects are stored, as an apiVersion."""

    @property
    def simple(self) -> bool:
        """Whether `seen` can convert every entry without a webhook."""

    def seen(self, entry: CacheEntry) -> CacheEntry | None:
        """The entry in this version; None when a webhook must be called first."""

    async def served(self, entries: Sequence[CacheEntry], *, bypass_cache: bool = False) -> list[CacheEntry]:
        """The entries in this version. `bypass_cache` ignores earlier results of a webhook. Raises InternalError."""

    async def converted(self, obj: Obj, api_version: str) -> Obj:
        """An object of this version in another one. Raises InternalError."""

    async def stored(self, obj: Obj) -> Obj:
        """An object of this version as it is to be stored. Raises InternalError."""


@dataclass(frozen=True, slots=True)
class Definition:
    """All versions of a CustomResourceDefinition. A field manager can also have one that is no longer served."""

    schemas: Mapping[str, StructuralSchema]
    """The schema of each version, by apiVersion."""
    replicas: Mapping[str, str]
    """The path of the replicas in each version that has the scale subresource, by apiVersion."""
    convert: Callable[[Sequence[Obj], str], Awaitable[list[Obj]]]
    """Converts objects to an apiVersion, without pruning or defaults. Raises ConversionFailed."""
    has_one_schema: bool
    """Whether it has one version and has never changed, so that all objects and their managers fit its schema."""
