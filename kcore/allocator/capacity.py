"""How much of a device's capacity a request consumes. Source: KEP-5075; consumable_capacity.go."""

from decimal import Decimal

from kcore.meta import quantity
from kcore.meta.objects import Obj


def consumption(asked: Obj, device: Obj, *, fractions: bool) -> dict[str, str] | None:
    """What a request takes of each capacity of a device. None if one is missing, or its policy allows no such amount.

    With `fractions`, the steps of a range may be smaller than 1.
    """
    capacities = device.get('capacity') or {}
    if not asked.keys() <= capacities.keys():
        return None
    found = {}
    for name, capacity in capacities.items():
        policy = capacity.get('requestPolicy') or {}
        if name not in asked:
            amount = policy.get('default', capacity['value'])
        elif policy.get('validRange'):
            amount = _within(policy['validRange'], str(asked[name]), fractions=fractions)
        elif policy.get('validValues'):
            values = policy['validValues']
            amount = next((one for one in values if quantity.parse(one) >= quantity.parse(asked[name])), None)
        else:
            amount = asked[name]
        if amount is None:
            return None
        found[name] = str(amount)
    return found


def _within(span: Obj, asked: str, *, fractions: bool) -> str | None:
    """The smallest amount of a range that is at least `asked`."""
    least = span.get('min', 0)
    step = span.get('step', 0)
    if quantity.parse(asked) < quantity.parse(least):
        return str(least)
    if quantity.parse(step) > 0:
        fine = fractions and any(quantity.milli(bound) % 1000 for bound in span.values())
        wanted, start, size = map(quantity.milli if fine else quantity.value, (asked, least, step))
        rounded = wanted + (start - wanted) % size
        asked = (
            quantity.format(Decimal(rounded) / 1000, quantity.format_of(step))
            if fine
            else quantity.format(rounded, 'BinarySI')
        )
    return None if 'max' in span and quantity.parse(asked) > quantity.parse(span['max']) else asked
