"""Reads from a status whether its operator reports trouble. Conditions have no declared polarity, so words decide."""

import re

from kubeling.finder.judging.fields import SUPERSEDED, Fields
from kubeling.finder.judging.records import Effect, Key, State
from kubeling.finder.results import Severity

PAUSING = re.compile(r'pause|suspend|unmanaged|managementState|hibernat|dryRun', re.IGNORECASE)
"""The names of fields that tell an operator to leave an object alone."""
_CONDITION = re.compile(r'conditions\[([^\]]*)\]\.status$')
_BAD = re.compile(
    r'degraded|error|fail(?!over)|stalled|invalid|broken|blocked|(not|un)(ready|available|healthy)', re.IGNORECASE
)
"""The words in a phase, or in the type of a condition, that stand for a failure."""
_GOOD = re.compile(r'ready|available|healthy|success|synced|reconciled|valid|accepted', re.IGNORECASE)
"""The words in the types of conditions that should be True."""
_NEGATED = re.compile(r'Not?(Degraded|Error|Fail)')
"""The words that turn a bad word into a good one, as in NoErrors."""
_COMPLAINT = re.compile(
    r'invalid|immutable|cannot|unable|forbidden|refus|reject|declin|fail(?!over)|error|too ?long|must '
    r'|unsupported|not ?(supported|allowed|found)',
    re.IGNORECASE,
)
"""The words by which a message or a reason tells the user that something was not done."""
Trouble = set[tuple[Key, str, str]]
"""Fields of samples that report trouble, each as its object, its path and its value."""


def is_condition(path: str) -> bool:
    """Whether a path leads to the `status` of a condition."""
    return bool(_CONDITION.search(path))


def is_bad(path: str, value: str) -> bool:
    """Whether a condition or a phase says that the object does not work, as Degraded=True and Ready=False do."""
    condition = _CONDITION.search(path)
    if condition and (_NEGATED.search(condition[1]) or (_GOOD.search(condition[1]) and not _BAD.search(condition[1]))):
        return value != 'True'
    return _is_failure(path, value)


def superseded_path(path: str) -> str:
    """The path of the field which says that this part of a condition is history."""
    return f'{path.rpartition(".")[0]}.{SUPERSEDED}'


def bad_fields(state: State) -> Trouble:
    return {(key, path, value) for key, path, value in _of_samples(state) if is_bad(path, value)}


def complaints(state: State) -> Trouble:
    """The fields that name an error. A mere Ready=False is none, since it does not tell the user what is wrong."""
    return {(key, path, value) for key, path, value in _of_samples(state) if _is_complaint(path, value)}


def reports_success(before: State, after: State) -> bool:
    """Whether some sample has a status without trouble, and none has new trouble."""
    trouble = bad_fields(after) | complaints(after)
    sound = {key for key, _, _ in _of_samples(after)} - {key for key, _, _ in trouble}
    return bool(sound) and trouble <= bad_fields(before) | complaints(before)


def behind(key: Key) -> Effect:
    return Effect(Severity.WRONG_STATE, 'behind', f'observedGeneration of {key} stays behind its generation', key)


def explains_a_halt(fields: Fields) -> bool:
    """Whether an object is paused, or says that its operator has not finished with it."""
    if any(PAUSING.search(path) and value.lower() in {'true', 'unmanaged'} for path, value in fields.items()):
        return True
    return any(is_bad(path, value) or _is_complaint(path, value) for path, value in _status(fields).items())


def _is_failure(path: str, value: str) -> bool:
    condition = _CONDITION.search(path)
    if condition:
        return value == 'True' and bool(_BAD.search(condition[1])) and not _NEGATED.search(condition[1])
    return path in {'status.phase', 'status.state', 'status.status'} and bool(_BAD.search(value))


def _is_complaint(path: str, value: str) -> bool:
    if path.lower().endswith(('message', 'messages', 'reason')):
        return bool(_COMPLAINT.search(value)) and not _NEGATED.search(value)
    return _is_failure(path, value) or (path.lower().endswith('error') and value not in {'', 'false'})


def _of_samples(state: State) -> Trouble:
    samples = (item for item in state.values() if item.creator == 'scenario')
    return {(item.key, path, value) for item in samples for path, value in _status(item.fields).items()}


def _status(fields: Fields) -> Fields:
    """What the operator says about an object now. kopf's own record of its retries is no such statement."""
    return {
        path: value
        for path, value in fields.items()
        if path.startswith('status') and not path.startswith('status.kopf.') and superseded_path(path) not in fields
    }
