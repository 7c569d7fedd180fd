"""How far the pull or load of an image has come."""

from dataclasses import dataclass, field

MB = 1_000_000


@dataclass(slots=True)
class Progress:
    """Packed bytes and layer counts of one pull or load. Layers that were already present do not count."""

    total: int = 0
    done: int = 0
    layers: int = 0
    unpacked: int = 0
    unused_logins: list[str] = field(default_factory=list)
    """A sentence for each login that the pull has gone without."""

    def add(self, count: int) -> None:
        self.done += count

    def __str__(self) -> str:
        return f'{self.done // MB} of {self.total // MB} MB, {self.unpacked} of {self.layers} layers unpacked'
