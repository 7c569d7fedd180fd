"""Divides a limit fairly: anyone may use what is free, and at the limit the largest holder gives way. Pure."""

from collections.abc import Iterator


class Shares[T]:
    """A set whose items have owners. The items of each are ordered from its oldest to its newest."""

    def __init__(self) -> None:
        self._owners: dict[T, str] = {}
        self._held: dict[str, dict[T, None]] = {}

    def __len__(self) -> int:
        return len(self._owners)

    def __iter__(self) -> Iterator[T]:
        return iter(self._owners)

    def __contains__(self, item: T) -> bool:
        return item in self._owners

    def count(self, owner: str) -> int:
        return len(self._held.get(owner, ()))

    def add(self, item: T, owner: str) -> None:
        if self._owners.get(item) != owner:
            self.discard(item)
            self._owners[item] = owner
            self._held.setdefault(owner, {})[item] = None

    def discard(self, item: T) -> None:
        owner = self._owners.pop(item, None)
        if owner is not None:
            del self._held[owner][item]
            if not self._held[owner]:
                del self._held[owner]

    def giving_way(self, owner: str) -> T | None:
        """The item to evict for `owner`: the largest holder's newest, unless `owner` would then hold more than it."""
        most = max(self._held.values(), key=len, default={})
        return next(reversed(most)) if len(most) > self.count(owner) + 1 else None

    def touch(self, item: T) -> None:
        """Make an item its owner's newest, because it is in use."""
        owner = self._owners.get(item)
        if owner is not None:
            held = self._held[owner]
            held[item] = held.pop(item)

    def longest_idle(self, owner: str) -> T:
        """The item to evict for `owner`: the largest holder's oldest, and its own in a tie. There must be an item."""
        return next(iter(max(self._held.get(owner, {}), *self._held.values(), key=len)))
