"""The rules by which a difference between runs is no finding.

Each could hide a bug, so each has a name and a reason. The manual and the report's web page list them, and
tests/unit/kubeling/finder/test_masks.py has a bug for each that it must not hide.
"""

from enum import Enum


class Mask(Enum):
    """A rule that hides a difference, or lowers it to a note. Its value is its reason."""

    ASSIGNED = 'The cluster chooses times, uids, addresses, nodes, node ports and version numbers anew in each run.'
    ORDER = 'The order of a list often comes from a map, so named items and plain values are compared without it.'
    RANDOM = 'A name or a value that differs among undisturbed runs is random.'
    EARLIER = 'A difference that was there before the step is not due to it.'
    ZERO = "Go's clients read an absent field as its zero value."
    RESTLESS = 'A field that never stops changing has no final value.'
    START = 'An object that the operator writes only at its start, such as its certificate, is renewed by a restart.'
    BUILT_IN = 'What the built-in controllers write or replace is not the work of the operator.'
    PASSING = 'An object that comes and goes does no harm if it runs nothing, and a stale cache cannot avoid it.'
    PROSE = 'A message, a reason or a count of retries in a status may tell of a fault that is over.'
    ANNOTATION = 'Frameworks keep their own records in annotations.'
    HARMLESS_CONDITION = 'An operator may add a condition only when it first needs it.'
    PAST_ERROR = 'Conditions with a repeated type are a history, in which only the last error is current.'

    # The remaining rules apply only to variations.
    DECLINED = 'The operator says in the status that it does not accept the change.'
    INVALID = 'A new object does not work with this value either, so the value is probably wrong.'
    DEFAULTED = 'Defaults that were written into the sample make it differ from a new one.'
    PAUSED = 'The field stops the operator, or counts only at the creation.'
    DORMANT = 'The sample has no children until it is changed, so it probably was created too early.'
    UNREADY = 'The operator may be waiting for a pod that is not ready, or for its application.'
    HISTORY = 'Revisions, Jobs, hashes and most of a status depend on what came before.'
    RETAINED = 'Operators keep claims and Secrets on purpose, and most fields of a claim cannot change.'
    REPLACED = 'A headless Service may stay when other Services replace it, so that old names of pods still resolve.'

    @property
    def label(self) -> str:
        return self.name.lower().replace('_', '-')

    def __str__(self) -> str:
        return f'{self.label}: {self.value}'
