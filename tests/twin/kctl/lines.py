"""Compares what kubectl and `kctl` do with the rows of table.txt, and with generated command lines."""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from kclient.blocking.errors import UnsupportedUsage
from tests.support.kctl.verbs.like_kubectl.rig import Outcome, Row
from tests.twin.kctl.differences import Difference, compared, looked_up
from tests.twin.kctl.stage import Stage
from tests.twin.kctl.variations import Variation
from tests.twin.shrink import shrink

ASPECTS = ('requests', 'code', 'out', 'err')
AHEAD = 20
"""How many generated lines kubectl may be ahead. The report of a difference waits for them."""
LACKS = 'It refuses what it lacks'
_COLLECTION = re.compile(r'/(api|apis/(?!auth)[^/]+)/[^/]+/(namespaces/\$NS/(?=\w))?[^/]+')
"""The start of a path that names stored objects. The groups of authentication and authorization store none."""


def of_row(stage: Stage, row: Row) -> Difference | None:
    """Compare everything of a row of table.txt, apart from what its mark excepts. An unneeded mark is a difference."""
    theirs, ours = stage.run(row)
    excepted = {'err'} if 'says' in row.differs else row.differs
    differing = {aspect for aspect in ASPECTS if getattr(theirs, aspect) != getattr(ours, aspect)}
    if row.differs & {'refused', 'lacks'}:
        code = UnsupportedUsage.EXIT_CODE if 'lacks' in row.differs else 1
        is_as_marked = bool(differing) and _refuses(ours, code)
    elif 'says' in row.differs:
        is_as_marked = differing == excepted and row.reason in ours.err[-1] and bool(theirs.err[-1])
    else:
        is_as_marked = differing == excepted
    if is_as_marked and not _crashed(ours):
        return None
    text = compared(*({aspect: getattr(side, aspect) for aspect in ASPECTS} for side in (theirs, ours)))
    return Difference(f'[{row.state}] {row.line}\n{text or "the mark is out of date"}')


def of_variations(stage: Stage, variations: Sequence[Variation]) -> Iterator[Difference]:
    """Compare the exit codes, the standard output and the objects. A line that differs loses its needless flags."""
    for at in range(0, len(variations), AHEAD):
        batch = variations[at : at + AHEAD]
        stage.begin(variation.row for variation in batch)
        for variation in batch:
            if one := _of_generated(stage, variation.row):
                yield one if one.row else _smallest(stage, variation, one)


def _smallest(stage: Stage, variation: Variation, difference: Difference) -> Difference:
    found = [difference]

    def differs(flags: list[str]) -> bool:
        one = _of_generated(stage, replace(variation, loose=tuple(flags)).row)
        if one and not one.row:
            found.append(one)
        return found[-1] is one

    shrink([*variation.loose], differs)
    return Difference(f'seed {variation.seed}: {found[-1].text}')


def _of_generated(stage: Stage, row: Row) -> Difference | None:
    theirs, ours = stage.run(row)
    title = f'[{row.state}] {row.line}'
    if any(_refuses(ours, UnsupportedUsage.EXIT_CODE, step) for step in range(len(row.steps))):
        return Difference(title, LACKS)
    writes = [r.path for side in (theirs, ours) for step in side.requests for r in step if r.method != 'GET']
    collections = {found[0] for path in writes if (found := _COLLECTION.match(path))}

    def result(side: Outcome) -> dict[str, Any]:
        parsed = {'code': side.code, 'out': [*map(_parsed_output, row.steps, side.out, strict=False)]}
        if not (theirs.written or ours.written):
            return parsed
        namespace = side.written or stage.ours.untouched(row.state)
        return parsed | {path: stage.ours.objects(namespace, path) for path in sorted(collections)}

    text = compared(result(theirs), result(ours))
    if not (text or _crashed(ours)):
        return None
    return looked_up(f'{title}\n{text}\nkubectl says: {theirs.err!r:.400}\nkctl says: {ours.err!r:.400}')


def _parsed_output(words: list[str], out: str) -> str:
    """The output as far as a script can rely on it. `describe` prints prose, and keys and some lines have no order."""
    if 'describe' in words:
        return ''
    with suppress(ValueError):
        return json.dumps(json.loads(out), indent=1, sort_keys=True)
    if {'--list', 'top'}.isdisjoint(words):
        return out
    return '\n'.join(sorted(' '.join(line.split()) for line in out.splitlines()))


def _refuses(ours: Outcome, code: int, step: int = -1) -> bool:
    """Whether a step ends with an error and this code, and has neither printed nor written anything."""
    has_written = any(request.method != 'GET' for request in ours.requests[step])
    return ours.code[step] == code and ours.err[step].startswith('error: ') and not (ours.out[step] or has_written)


def _crashed(ours: Outcome) -> bool:
    return 'KCTL_TRACEBACK' in ''.join(ours.err)
