"""Judges how an operator treats a stranger's object that has a child's name, and the loss of its own Secret."""

from collections.abc import Sequence

from kubeling.finder.judging import health
from kubeling.finder.judging.records import Effect, Event, Record
from kubeling.finder.results import Severity


def harm_to_stranger(created: Event, records: Sequence[Record], *, is_refused: bool) -> Effect | None:
    """What is wrong with the operator's deletion of a stranger's object, if it deletes it.

    created:     the creation of the object.
    records:     the steps that create the object, create the sample, and delete the sample.
    is_refused:  whether the operator did not get through its work for the sample.
    """
    own = [(number, e) for number, record in enumerate(records) for e in record.writes if e.uid == created.uid]
    if not own:
        return None
    step, first = own[0]
    if first.change != 'delete':  # with any other write the operator adopts the object
        return None
    key = created.key
    if step < len(records) - 1 or is_refused:
        return Effect(Severity.LOST_DATA, 'foreign', f'the operator deletes {key}, which it does not own', key)
    # The sample worked with the object, which is also how a user brings their own password or restores a volume.
    if key.resource == 'persistentvolumeclaims':
        return None
    return Effect(Severity.NOTE, 'foreign', f'the operator uses {key} as it is, and deletes it with the sample', key)


def unnoticed_loss(record: Record) -> Effect | None:
    """A note if a deleted Secret stays away, and the status of its sample shows no trouble."""
    key = next(event.key for event in record.events if event.actor == 'scenario' and event.change == 'delete')
    is_restored = any(item.key == key and not item.held_by for item in record.after.values())
    if is_restored or not health.reports_success(record.before, record.after):
        return None
    return Effect(Severity.NOTE, 'unrestored', f'{key} stays away, while the status reports success', key)
