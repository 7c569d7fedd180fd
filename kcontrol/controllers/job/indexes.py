"""Completion indexes as a Job's status writes them: `0-2,5,7-9`. Pure."""

from collections.abc import Iterable, Iterator

from kcore.meta.objects import Obj, annotations_of

INDEX = 'batch.kubernetes.io/job-completion-index'


def parse(text: str | None) -> set[int]:
    """The indexes in a text as a set. Use it only for a status: the ranges of a spec may hold billions."""
    return {index for span in spans(text) for index in span}


def spans(text: str | None) -> Iterator[range]:
    """The ranges in a text. Unreadable parts are skipped, because a status must never stop a Job."""
    for part in (text or '').split(','):
        first, _, last = part.partition('-')
        if first.isdigit() and (last or first).isdigit():
            yield range(int(first), int(last or first) + 1)


def show(indexes: Iterable[int]) -> str:
    runs: list[list[int]] = []
    for index in sorted(indexes):
        if runs and index == runs[-1][1] + 1:
            runs[-1][1] = index
        else:
            runs.append([index, index])
    return ','.join(str(a) if a == b else f'{a}{"," if b == a + 1 else "-"}{b}' for a, b in runs)


def index_of(pod: Obj) -> int | None:
    text = annotations_of(pod).get(INDEX, '')
    return int(text) if text.isdigit() else None
