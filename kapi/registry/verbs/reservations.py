"""What a write reserves before its object is stored: a share of each quota, and a Service's addresses and ports.

They are given back only if the write is known to have failed. After an unknown outcome the object may be stored, now
or later. A quota's reservation then expires by itself, and `kapi/loops/repair.py` releases claims that stay unused.

Irreversible: a write is known to have failed if it was not sent, or the store refused it.
"""

from typing import Protocol

from kapi.admission.chain import Attributes
from kapi.errors import ApiError
from kapi.storage.base import KeyExists, KeyMissing, StorageFull, ValueTooLarge
from kcore.meta.objects import Obj

_REFUSALS = (ApiError, KeyExists, KeyMissing, StorageFull, ValueTooLarge)
"""The errors which prove that the store has not applied a write."""


class Hooks(Protocol):
    """The steps that a kind runs against the store around a write, such as allocating a Service's addresses."""

    def complete(self, new: Obj, old: Obj | None) -> None:
        """Fill in the fields that depend on the server's settings. Raises InvalidObject."""

    async def claim(self, new: Obj, old: Obj | None, *, dry_run: bool) -> list[str]:
        """Allocate what the object needs, such as addresses.

        Returns the newly reserved keys, to release if the write fails.
        """

    async def release(self, keys: list[str], owner: Obj) -> None:
        """Release those of the reservations that still belong to `owner`."""

    def held(self, obj: Obj) -> list[str]:
        """The keys of the reservations that a stored object holds."""


class Reservations:
    """The reservations of one attempt to write an object. Admission enters its own in the attributes' `undo`."""

    __slots__ = ('_attributes', '_claims', '_hooks', 'is_sent')

    def __init__(self, attributes: Attributes, hooks: Hooks | None) -> None:
        self._attributes = attributes
        self._hooks = hooks
        self._claims: list[str] = []
        self.is_sent = False
        """Whether the write may have reached the store."""

    async def claim(self, new: Obj, old: Obj | None) -> None:
        if self._hooks:
            self._claims = await self._hooks.claim(new, old, dry_run=self._attributes.dry_run)

    async def give_back(self) -> None:
        """Give everything back, because the attempt is known to have failed."""
        claims, self._claims = self._claims, []
        await self._attributes.roll_back()
        if self._hooks and self._attributes.obj:
            await self._hooks.release(claims, self._attributes.obj)

    async def give_back_after(self, error: BaseException) -> None:
        """Give everything back, unless the write may take effect in spite of this error."""
        if not self.is_sent or isinstance(error, _REFUSALS):
            await self.give_back()
