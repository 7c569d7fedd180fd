"""Makes the case of a seed."""

from tests.twin.chains.admission import aggregation, conversion, plugins, policies, webhooks
from tests.twin.chains.admission.case import USERS, AdmissionCase
from tests.twin.chains.admission.kinds import SAMPLES
from tests.twin.chains.admission.requests import RequestDraw
from tests.twin.chains.dice import Dice


def case_of(seed: int) -> AdmissionCase:
    dice = Dice(seed)
    case = AdmissionCase(seed, dice.one(*USERS))
    (add,) = dice.choices((_add_write, _add_conversion, aggregation.add_request), (88, 8, 4))
    add(dice, case)
    return case


def _add_write(dice: Dice, case: AdmissionCase) -> None:
    (sample,) = dice.choices([*SAMPLES.values()], [sample.weight for sample in SAMPLES.values()])
    if sample.is_namespaced:
        plugins.add_namespace(case, sample)
    target = RequestDraw(dice, case, sample, dice.choice(sample.versions)).write()
    case.hooks += webhooks.draw(dice, target)
    if dice.chance(0.3):
        policies.add_validating(dice, case, target)
    if target.operation != 'DELETE' and dice.chance(0.2):
        policies.add_mutating(dice, case, target)
    if sample.is_namespaced:
        plugins.add_restrictions(dice, case, sample)


def _add_conversion(dice: Dice, case: AdmissionCase) -> None:
    """A request in the version that is not stored."""
    sample = SAMPLES['widgets']
    plugins.add_namespace(case, sample)
    draw = RequestDraw(dice, case, sample, 'v2')
    dice.one(draw.read, draw.write)()
    case.converter = dice.one(*conversion.BEHAVIOURS)
