"""The `requestPolicy` of a shared device's capacity: which amounts of it a claim may get."""

from fractions import Fraction
from itertools import pairwise

from kapi.kinds.field import NOT_NEGATIVE, POSITIVE, Field
from kapi.kinds.resource.rules import distinct, items
from kcore.features import ungated
from kcore.meta import quantity

FRACTIONS = 'DRAFractionalCapacityRange'


def check_policy(policy: Field, capacity: Field) -> None:
    values = policy['validValues']
    span = policy['validRange']
    default = policy['default']
    if values and span.given:
        policy.forbidden(
            'exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time'
        )
    elif (values or span.given) and not default.given:
        default.required(f'required when {(values or span).key} is defined')
    elif values:
        _values(values, default, capacity)
    elif span.given and span['min'].require('required when validRange is defined'):
        _range(span, default, capacity)


def _values(values: Field, default: Field, capacity: Field) -> None:
    for before, value in pairwise(values):
        if before.amount > value.amount:
            value.invalid('values must be sorted in ascending order')
    options = items(values, 10)
    exact = values.gates.is_enabled(FRACTIONS)
    for option in distinct(options, identity=lambda o: f'{o.amount.normalize():f}' if exact else str(_whole(o))):
        if option.amount > capacity.amount:
            option.invalid(f'option is larger than capacity value: {capacity.text}')
    if all(option.amount != default.amount for option in options):
        values.holding(default.value).invalid('default value is not valid according to the requestPolicy')


def _range(span: Field, default: Field, capacity: Field) -> None:
    low = span['min']
    high = span['max']
    default = span['default'].holding(default.value)
    named = span.gates.is_enabled(ungated.CAPACITY_ERRORS_NAME_DEFAULT)
    for bound in span.present('min', 'max'):
        if bound.amount > capacity.amount:
            bound.invalid(f'{bound.key} is larger than capacity value: {capacity.text}')
    if default.amount < low.amount:
        (default if named else default.named('min')).invalid(f'default is less than min: {low.text}')
    if high.given and low.amount > high.amount:
        low.named('max').invalid(f'min is larger than max: {high.text}')
    if high.given and default.amount > high.amount:
        (default if named else default.named('max')).invalid(f'default is more than max: {high.text}')
    amounts = [default, *span.present('min', 'max', 'step')]
    exact = span.gates.is_enabled(FRACTIONS)
    too_fine = [one for one in amounts if exact and (Fraction(one.amount) * 1000).denominator > 1]
    if too_fine:
        for one in too_fine:
            one.invalid('value cannot be represented as a milli value')
    elif span['step'].given:
        _steps(span, [default, *span.present('max')], capacity)


def _steps(span: Field, reached: list[Field], capacity: Field) -> None:
    low = span['min']
    step = span['step']
    if step.amount <= 0:
        step.invalid(POSITIVE)
        return
    if low.amount + step.amount > capacity.amount:
        step.invalid(f'one step {quantity.add(low.text, step.text)} is larger than capacity value: {capacity.text}')
    if not _check_int64(span, [*reached, low, step]):
        return
    number = quantity.milli if span.gates.is_enabled(FRACTIONS) else quantity.value
    for value in reached:
        if (number(value.text) - number(low.text)) % number(step.text):
            value.named('step').invalid(f'value is not a multiple of a given step ({step.text}) from ({low.text})')


def _check_int64(span: Field, amounts: list[Field]) -> bool:
    """Report the amounts of a range of whole numbers that are negative or too large. Returns whether none is."""
    in_millis = span.gates.is_enabled(FRACTIONS) and any(Fraction(one.amount).denominator > 1 for one in amounts)
    if in_millis or not span.gates.is_enabled(ungated.CAPACITY_STEP_FITS_INT64):
        return True
    outside = [one for one in amounts if one.amount < 0 or quantity.overflows(one.text)]
    for one in outside:
        one.invalid(NOT_NEGATIVE if one.amount < 0 else f'must not be larger than {quantity.MAX_VALUE}')
    return not outside


def _whole(amount: Field) -> int:
    return quantity.value(amount.text)
