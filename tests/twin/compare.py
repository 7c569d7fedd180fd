"""Compares two masked answers column by column, and names the cause of each difference."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from tests.lab.rawclient import Answer
from tests.twin.masks import Mask
from tests.twin.session import Exchange

COLUMNS = ('status code', 'object', 'managedFields', 'causes', 'message', 'warnings')
LENIENT = 'accepted here, refused there'
STRICT = 'refused here, accepted there'
ABSENT = '<absent>'
Path = tuple[str | int, ...]


@dataclass(frozen=True, slots=True)
class Difference:
    column: str
    cause: str
    """A text that is equal for differences that probably have the same cause. It has no names, values or indexes."""
    there: str
    here: str


@dataclass(slots=True)
class Verdict:
    agreed: dict[str, bool] = field(default_factory=dict)
    """Whether the answers agree, for each column that applies to this request."""
    differences: list[Difference] = field(default_factory=list)

    def add(self, column: str, differences: Iterator[Difference]) -> None:
        found = list(differences)
        self.agreed[column] = not found
        self.differences += found


def judge(there: Exchange, here: Exchange, service_cidr: str) -> Verdict:
    texts = [(exchange.request.data or b'').decode(errors='replace') for exchange in (there, here)]
    sent = texts[0] if texts[0] == texts[1] else ','.join(set(texts[0].split(',')) & set(texts[1].split(',')))
    mask = Mask(sent, service_cidr)
    return compare(
        *(Answer(a.code, mask(a.body), tuple(map(mask.text, a.warnings))) for a in (there.answer, here.answer))
    )


def compare(there: Answer, here: Answer) -> Verdict:
    """Compare two answers, removing their managedFields. No column applies if the real server answers 500."""
    verdict = Verdict()
    if there.code == 500:
        return verdict
    verdict.add('status code', _codes(there, here))
    if there.ok and here.ok:
        owned_there = _take_owned(there.body)
        owned_here = _take_owned(here.body)
        verdict.add('object', differences(there.body, here.body))
        if owned_there or owned_here:
            verdict.add('managedFields', _owned(owned_there, owned_here))
    elif there.code == here.code:
        verdict.add('causes', _causes(there, here))
        if verdict.agreed['causes']:
            verdict.add('message', _sets('message', _messages(there), _messages(here)))
        else:
            verdict.agreed['message'] = False
    if there.ok == here.ok and (there.warnings or here.warnings):
        verdict.add('warnings', _sets('warnings', set(there.warnings), set(here.warnings)))
    return verdict


def differences(there: Any, here: Any, path: Path = ()) -> Iterator[Difference]:
    """The differences between two masked objects."""
    if isinstance(there, dict) and isinstance(here, dict):
        for key in {**there, **here}:
            yield from differences(there.get(key, ABSENT), here.get(key, ABSENT), (*path, key))
    elif isinstance(there, list) and isinstance(here, list) and len(there) == len(here):
        for index, pair in enumerate(zip(there, here, strict=True)):
            yield from differences(*pair, (*path, index))
    elif there != here or isinstance(there, bool) != isinstance(here, bool):
        if here is ABSENT:
            how = 'is missing here'
        elif there is ABSENT:
            how = 'is only here'
        else:
            how = 'differs'
        place = dotted(path)
        yield Difference('object', f'{_tail(place)} {how}', f'{place}: {_json(there)}', f'{place}: {_json(here)}')


def dotted(path: Path) -> str:
    return ''.join(f'[{step}]' if isinstance(step, int) else f'.{step}' for step in path).lstrip('.')


def _json(value: Any) -> str:
    return value if value is ABSENT else json.dumps(value)


def _tail(place: str) -> str:
    """The last two names of a path, because one struct appears in many kinds."""
    return '.'.join(re.sub(r'\[[^]]*\]', '', place).split('.')[-2:])


def _general(text: str) -> str:
    text = re.sub(r'^299 - "(.*)"$', r'\1', text).replace('\\"', '"')
    text = re.sub(r'"[^"]*"', '"…"', text)
    text = re.sub(r'[\w\[\]/-]+(?:\.[\w\[\]/-]+){2,}', lambda found: _tail(found[0]), text)
    return re.sub(r'-?\d+', 'N', text.partition('\n')[0])[:110]


def _status(answer: Answer) -> dict[str, Any]:
    return answer.body if isinstance(answer.body, dict) else {'reason': '(no Status)', 'message': str(answer.body)}


def _listed(answer: Answer) -> list[dict[str, str]]:
    return list(_status(answer).get('details', {}).get('causes', ()))


def _sentence(cause: dict[str, str]) -> str:
    return f'{cause.get("field", "")}: {cause.get("message", "")}'


def _summary(answer: Answer) -> str:
    if answer.ok:
        return str(answer.code)
    return f'{answer.code} {" | ".join(map(_sentence, _listed(answer))) or _status(answer).get("message", "")}'


def _codes(there: Answer, here: Answer) -> Iterator[Difference]:
    if there.code != here.code:
        if there.ok == here.ok:
            column = 'status code'
        elif here.ok:
            column = LENIENT
        else:
            column = STRICT
        reason = _summary(here if there.ok else there).partition(' ')[2].partition(' | ')[0]
        cause = f'{there.code} there, {here.code} here: {_general(reason)}'
        yield Difference(column, cause, _summary(there), _summary(here))


def _causes(there: Answer, here: Answer) -> Iterator[Difference]:
    """Compare the causes of two errors, each by its field and type. The reason of the Status counts as one."""
    reasons = _status(there).get('reason', ''), _status(here).get('reason', '')
    if reasons[0] != reasons[1]:
        yield Difference(
            'causes', 'the reason is "{}" there and "{}" here'.format(*reasons), _summary(there), _summary(here)
        )
        return
    theirs, ours = ({(c.get('field', ''), c.get('reason', '')): c for c in _listed(a)} for a in (there, here))
    for how, causes, others in (('missing here', theirs, ours), ('only here', ours, theirs)):
        for key, cause in causes.items():
            if key not in others:
                name = f'{how}: {_tail(key[0])}: {_general(cause.get("message", ""))}'
                yield Difference('causes', name, _summary(there), _summary(here))


def _messages(answer: Answer) -> set[str]:
    """The sentences of an error as a set, since upstream lists causes in the random order of its maps."""
    status = _status(answer)
    message = str(status.get('message', ''))
    details = {key: value for key, value in status.get('details', {}).items() if key != 'causes'}
    found = {_sentence(cause) for cause in _listed(answer)}
    head = message.partition(' is invalid: ')[0] if status.get('reason') == 'Invalid' and found else message
    return {head, *found, 'details: ' + ' '.join(f'{key}={value}' for key, value in sorted(details.items()))}


def _sets(column: str, there: set[str], here: set[str]) -> Iterator[Difference]:
    missing = sorted(there - here)
    extra = sorted(here - there)
    if missing or extra:
        cause = f'there: {_general(missing[0])}' if missing else f'only here: {_general(extra[0])}'
        yield Difference(column, cause, ' | '.join(missing) or ABSENT, ' | '.join(extra) or ABSENT)


def _take_owned(value: Any) -> set[tuple[str, str]]:
    """Remove all managedFields, and return who owns which path."""
    found: set[tuple[str, str]] = set()
    if isinstance(value, list):
        found.update(*map(_take_owned, value))
    elif isinstance(value, dict):
        metadata = value.get('metadata')
        for entry in metadata.pop('managedFields', ()) if isinstance(metadata, dict) else ():
            owner = ' '.join(str(entry[key]) for key in sorted(entry) if key != 'fieldsV1')
            found.update((owner, path) for path in _leaves(entry.get('fieldsV1', {}), ''))
        found.update(*(_take_owned(value[key]) for key in ('items', 'rows', 'object') if key in value))
    return found


def _leaves(fields: Any, path: str) -> Iterator[str]:
    if not fields or not isinstance(fields, dict):
        yield path.lstrip('.')
        return
    for key, below in fields.items():
        if key == '.':
            step = '.(itself)'
        elif key.startswith('f:'):
            step = f'.{key[2:]}'
        else:
            step = f'[{key[2:]}]'
        yield from _leaves(below, path + step)


def _owned(there: set[tuple[str, str]], here: set[tuple[str, str]]) -> Iterator[Difference]:
    for owner, path in sorted(there - here):
        yield Difference('managedFields', f'not owned here: {_tail(path)}', f'{owner}: {path}', ABSENT)
    for owner, path in sorted(here - there):
        yield Difference('managedFields', f'owned only here: {_tail(path)}', ABSENT, f'{owner}: {path}')
