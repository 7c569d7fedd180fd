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

    def owner(self, item: T) -> str:
        return self._owners[item]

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

    def newest_of_largest(self) -> T:
        """Raises ValueError if the set is empty."""
        return next(reversed(max(self._held.values(), key=len)))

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


class SharesByDestination[T]:
    """A set whose items have a client and a destination. Clients share it, and destinations share a client's part.

    A client gains nothing by dialling many destinations. Of the programs that have one address, as those of the machine
    do, none can keep the others from another destination.
    """

    def __init__(self) -> None:
        self._all = Shares[T]()
        self._of_client: dict[str, Shares[T]] = {}

    def __len__(self) -> int:
        return len(self._all)

    def __iter__(self) -> Iterator[T]:
        return iter(self._all)

    def add(self, item: T, client: str, destination: str) -> None:
        self._all.add(item, client)
        self._of_client.setdefault(client, Shares()).add(item, destination)

    def discard(self, item: T) -> None:
        if item in self._all:
            client = self._all.owner(item)
            self._all.discard(item)
            self._of_client[client].discard(item)
            if not self._of_client[client]:
                del self._of_client[client]

    def holder(self, item: T) -> tuple[str, str]:
        """The client and the destination of an item."""
        client = self._all.owner(item)
        return client, self._of_client[client].owner(item)

    def giving_way(self, client: str, destination: str) -> T | None:
        """The item to evict: the newest to the largest destination of a larger client, or else of this client."""
        of_larger = self._all.giving_way(client)
        if of_larger is not None:
            return self._of_client[self._all.owner(of_larger)].newest_of_largest()
        return self._of_client[client].giving_way(destination) if client in self._of_client else None

    def touch(self, item: T) -> None:
        """Make an item the newest to its destination, because it is in use."""
        if item in self._all:
            self._of_client[self._all.owner(item)].touch(item)

    def longest_idle(self, client: str, destination: str) -> T:
        """The item to evict: the largest client's oldest to its largest destination. There must be an item."""
        largest = self._all.owner(self._all.longest_idle(client))
        return self._of_client[largest].longest_idle(destination)
