"""`kctl logs --search`: the command line as a LogQL query, and the lines that the log store returns for it.

Context costs up to two requests for each match, and `--tail` counts only the matches. With `-f`, a match is followed
only by the lines that were already written.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.logql.model import API, CUT, LEVEL, LEVELS, LINES_MAX, pod_label_name
from kcore.meta.objects import Obj
from kctl.verbs.lib.session import Session, warn

if TYPE_CHECKING:
    from kcore.meta.selectors import Requirement


class Line(NamedTuple):
    time: int
    namespace: str
    pod: str
    container: str
    node: str
    text: str


def matchers_of(selector: str) -> list[str]:
    """The LogQL matchers for a selector of pod labels. Raises CommandError."""
    from kcore.meta import selectors  # noqa: PLC0415 — the log of one pod needs none

    try:
        return [_matcher(requirement) for requirement in selectors.parse_label_selector(selector).requirements]
    except selectors.SelectorError as e:
        raise CommandError(f'invalid selector "{selector}": {e}') from None


def matching(label: str, pattern: str) -> str:
    """The LogQL matcher for pods whose label matches a regular expression."""
    return f'{pod_label_name(label)}=~{_quoted(pattern)}'


def query_of(exact: Mapping[str, str], matchers: Iterable[str], options: Mapping[str, Any]) -> str:
    """Build the LogQL query. exact: values of stream labels, empty for all."""
    query = _selector(exact, *matchers)
    text = options['search'] or ''
    is_regex = options['regexp']
    if text and options['ignore_case']:
        text = '(?i)' + (text if is_regex else re.escape(text))
        is_regex = True
    if text:
        query += f' {"|~" if is_regex else "|="} {_quoted(text)}'
    if options['level']:
        query += f' | {LEVEL}=~"{"|".join(LEVELS[LEVELS.index(options["level"]) :])}"'
    return query


def _selector(exact: Mapping[str, str], *more: str) -> str:
    matchers = [f'{name}={_quoted(value)}' for name, value in exact.items() if value]
    return '{' + ', '.join([*matchers, *more]) + '}'


def _matcher(requirement: Requirement) -> str:
    name = pod_label_name(requirement.key)
    op = requirement.op
    if op in ('gt', 'lt'):
        raise CommandError(f'a log search cannot select by "{requirement}": use =, !=, in or notin')
    values = '|'.join(map(re.escape, sorted(requirement.values)))
    return f'{name}{"!~" if op in ("!=", "notin", "exists") else "=~"}{_quoted(values)}'


def _quoted(text: str) -> str:
    return orjson.dumps(text.encode(errors='replace').decode()).decode()


@contextmanager
def _log_store() -> Iterator[None]:
    """Explain the answer of a server that lacks the routes of the log store."""
    try:
        yield
    except ApiError as e:
        if e.code == 404:
            raise CommandError("this server cannot search logs: that needs Kubeling's own API server") from None
        raise


class LogSearch:
    """One search in the log store. Its methods raise CommandError, ApiError, Unreachable."""

    def __init__(self, session: Session, params: Mapping[str, Any]) -> None:
        self._http = session.http
        self._params = params
        self.warnings: set[str] = set()

    def pages(self, *, forward: bool, most: int | None = None) -> Iterator[list[Line]]:
        """Yield the lines in pages.

        Each starts at the time of the line before it, since several lines can have that time.
        """
        params = {**self._params, 'direction': 'forward' if forward else 'backward'}
        seen: Counter[Line] = Counter()
        while most != 0:
            limit = LINES_MAX if most is None else min(LINES_MAX, most + seen.total())
            with _log_store():
                answer = self._http.get(f'{API}query_range', params | {'limit': limit})
            lines = _lines(answer['data']['result'])[:: 1 if forward else -1]
            warnings = answer.get('warnings', ())
            self._report(set(warnings) - self.warnings - {CUT})
            fresh = list((Counter(lines) - seen).elements())[:most]
            yield fresh
            if len(lines) < limit and CUT not in warnings:
                return
            if not fresh:
                raise CommandError('more lines have the same time than one answer can hold: select fewer pods')
            last = lines[-1].time
            seen = Counter({line: n for line, n in (seen | Counter(lines)).items() if line.time == last})
            params |= {'start': last} if forward else {'end': last + 1}
            most = None if most is None else most - len(fresh)

    def last(self, count: int) -> list[Line]:
        return [line for page in self.pages(forward=False, most=count) for line in page][::-1]

    def follow(self, count: int) -> Iterator[list[Line]]:
        """The last `count` lines, then new ones."""
        with _log_store():
            for raw in self._http.lines(f'{API}tail', {**self._params, 'limit': str(count)}):
                message = orjson.loads(raw)
                if 'error' in message:
                    raise CommandError(message['error'])
                self._report(message.get('warnings', ()))
                yield _lines(message['streams'])

    def with_context(self, pages: Iterable[list[Line]], before: int, after: int) -> Iterator[list[Line | None]]:
        """Each match with the lines of its container around it. No line comes twice, and None stands for a gap."""
        printed: dict[str, int] = {}
        previous = ''
        for match in (line for page in pages for line in page):
            labels = {'namespace': match.namespace, 'pod': match.pod, 'container': match.container, 'node': match.node}
            query = _selector(labels)
            start = printed.get(query, -1) + 1
            earlier = self._range(
                query, before + 2, direction='backward', start=str(start), end=max(start, match.time + 1)
            )
            later = self._range(query, after, direction='forward', start=match.time + 1) if after else []
            lines = [line for line in (*earlier[-before - 1 :], *later) if line.time >= start]
            if lines:
                gap = previous and (query != previous or len(earlier) > before + 1)
                yield [None, *lines] if gap else [*lines]
                printed[query] = lines[-1].time
                previous = query

    def _range(self, query: str, limit: int, **params: int | str) -> list[Line]:
        answer = self._http.get(f'{API}query_range', {'query': query, 'limit': limit, **params})
        return _lines(answer['data']['result'])

    def _report(self, warnings: Iterable[str]) -> None:
        for text in sorted(warnings):
            self.warnings.add(text)
            warn(f'Warning: {text}')


def _lines(streams: Iterable[Obj]) -> list[Line]:
    return sorted(
        Line(int(time), labels['namespace'], labels['pod'], labels['container'], labels['node'], text)
        for labels, values in map(itemgetter('stream', 'values'), streams)
        for time, text in values
    )
