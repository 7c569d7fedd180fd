"""The seeded random choices from which the twins draw their cases."""

import random
from collections.abc import Sequence
from typing import Any

from kcore.meta.objects import Obj


class Dice(random.Random):
    """The source of all choices of one seed."""

    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def one(self, *choices: Any) -> Any:
        return self.choice(choices)

    def mostly(self, usual: Any, *odd: Any, rate: float = 0.15) -> Any:
        return self.choice(odd) if self.chance(rate) else usual

    def some(self, choices: Sequence[Any], least: int = 0, most: int = 2) -> list[Any]:
        return self.sample(choices, self.randint(least, min(most, len(choices))))

    def optional(self, probability: float, **fields: Sequence[Any]) -> Obj:
        """An object that has each field with that probability, and with one of its values."""
        return {name: self.choice(values) for name, values in fields.items() if self.chance(probability)}
