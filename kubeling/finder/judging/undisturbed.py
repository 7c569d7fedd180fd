"""Judges the undisturbed runs themselves. A comparison cannot see a bug that they have too."""

from collections.abc import Iterator, Sequence
from itertools import takewhile

from kubeling.finder.judging import health
from kubeling.finder.judging.comparison import problems_of
from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import LASTING, UNDONE, Effect, Record
from kubeling.finder.results import Severity


def effects_of(records: Sequence[Record], step: int, names: Names) -> list[Effect]:
    """What is wrong with one step of an undisturbed run, worst first."""
    record = records[step]
    # A sample may wait for one that is created after it, so a state counts only if it outlasts those steps.
    complete = [record, *takewhile(lambda later: later.creates, records[step + 1 :])][-1]
    remaining = {effect.id for effect in problems_of(complete, names)}
    is_declined = not record.creates and bool(health.complaints(record.after) - health.complaints(record.before))
    effects = [
        effect
        for effect in problems_of(record, names)
        if (effect.kind not in LASTING or effect.id in remaining) and not (is_declined and effect.kind in UNDONE)
    ]
    effects += [Effect(Severity.NOTE, 'warning', f'the API server warns: {text}') for text in record.warnings]
    if record.is_cut:
        return effects
    for key, path, value in sorted(health.bad_fields(record.after) & health.bad_fields(complete.after)):
        # This is only a note, because simulated pods may be the cause.
        effects.append(Effect(Severity.NOTE, 'unhealthy', f'{path} of {key} is {value} without any fault', key))
    return [*effects, *_survivors(records[:step], record)]


def _survivors(earlier: Sequence[Record], record: Record) -> Iterator[Effect]:
    """Notes on the objects that were made for a sample, and that outlive it. That may be intended."""
    gone = record.before.keys() - record.after.keys()
    for creation in earlier:
        created = [event for event in creation.events if event.change == 'create']
        samples = [event for event in created if event.actor == 'scenario']
        if not samples or any(sample.uid not in gone for sample in samples):
            continue
        for event in created:
            child = record.after.get(event.uid)
            if child and child.creator == 'operator' and not child.owners:
                text = f'{child.key.beside([samples[0].key])} outlives {samples[0].key}'
                yield Effect(Severity.NOTE, 'outlives', text, child.key)
