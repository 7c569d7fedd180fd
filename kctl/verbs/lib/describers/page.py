"""A page of a description: indented lines whose tab-separated cells line up, and the parts that many kinds share."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from kcore.columns import Columns
from kcore.env import Env
from kcore.escaping import for_terminal
from kcore.meta.objects import Obj
from kcore.meta.times import age, parse_time

PADDING = 2
ANNOTATION_CHARS_MAX = 140
"""Longer annotations are cut, as kubectl does."""
HIDDEN_ANNOTATIONS = ('kubectl.kubernetes.io/last-applied-configuration',)


def tabulate(lines: Sequence[str]) -> str:
    """Align the tab-separated cells of lines as columns."""
    return '\n'.join(Columns(padding=PADDING, width_min=0).format(line.split('\t') for line in lines))


class Page:
    """The text of one `kctl describe`, built line by line."""

    def __init__(self, *, with_events: bool = True) -> None:
        self._with_events = with_events
        self._lines: list[str] = []
        self.now = Env.real().clock.wall()

    def line(self, text: str, level: int = 0) -> None:
        """Add an indented line. `text` may hold tabs between cells."""
        self._lines.append('  ' * level + for_terminal(text))  # here, so that the columns line up

    def field(self, name: str, value: Any, level: int = 0) -> None:
        self.line(f'{name}:\t{value}', level)

    def text(self) -> str:
        return tabulate(self._lines)

    def unaligned(self) -> str:
        return '\n'.join(self._lines)

    def pairs(self, title: str, values: Mapping[str, Any] | None, *, separator: str = '=', level: int = 0) -> None:
        """Add a map such as labels, with one pair per line."""
        shown = [f'{k}{separator}{v}' for k, v in sorted((values or {}).items())]
        for i, text in enumerate(shown or ['<none>']):
            self.line(f'\t{text}' if i else f'{"  " * level}{title}:\t{text}')

    def labels(self, obj: Obj, level: int = 0) -> None:
        self.pairs('Labels', (obj.get('metadata') or {}).get('labels'), level=level)

    def annotations(self, obj: Obj, level: int = 0) -> None:
        notes = (obj.get('metadata') or {}).get('annotations') or {}
        shown = {k: str(v) for k, v in notes.items() if k not in HIDDEN_ANNOTATIONS}
        cut = {
            k: v if len(v) <= ANNOTATION_CHARS_MAX else f'{v[:ANNOTATION_CHARS_MAX]}...'
            for k, v in ((k, ' '.join(v.split('\n'))) for k, v in shown.items())
        }
        self.pairs('Annotations', cut, separator=': ', level=level)

    def events(self, events: Iterable[Obj]) -> None:
        if not self._with_events:
            return
        ordered = sorted(events, key=lambda e: str(e.get('lastTimestamp') or e.get('eventTime') or ''))
        if not ordered:
            self.field('Events', '<none>')
            return
        self.line('Events:')
        self.line('Type\tReason\tAge\tFrom\tMessage', 1)
        self.line('----\t------\t----\t----\t-------', 1)
        for event in ordered:
            cells = (
                event.get('type', ''),
                event.get('reason', ''),
                self._when(event),
                (event.get('source') or {}).get('component') or event.get('reportingComponent') or '',
                str(event.get('message', '')).strip().replace('\t', ' '),
            )
            self.line('\t'.join(cells), 1)

    def _when(self, event: Obj) -> str:
        series = event.get('series') or {}
        first = event.get('firstTimestamp') or event.get('eventTime')
        last = age(series.get('lastObservedTime') or event.get('lastTimestamp') or first, self.now)
        count = series.get('count') or event.get('count') or 1
        if count > 1:
            return f'{last} (x{count} over {age(first, self.now)})'
        return last

    def since(self, timestamp: str | None) -> str:
        return age(timestamp, self.now)


def when(timestamp: str | None) -> str:
    """Format a time stamp as `Mon, 23 Nov 2026 07:11:59 +0000`."""
    if not timestamp:
        return '<unset>'
    try:
        return parse_time(timestamp).strftime('%a, %d %b %Y %H:%M:%S +0000')
    except ValueError:
        return timestamp


def head(page: Page, obj: Obj) -> None:
    meta = obj['metadata']
    page.field('Name', meta['name'])
    if meta.get('namespace'):
        page.field('Namespace', meta['namespace'])


def controlled_by(page: Page, obj: Obj) -> None:
    for owner in obj['metadata'].get('ownerReferences') or ():
        if owner.get('controller'):
            page.field('Controlled By', f'{owner["kind"]}/{owner["name"]}')
