"""Run the CEL specification's tests.

    python -m tests.outside.cel_conformance CEL-SPEC/tests/simple/testdata/*.textproto

Tests that need protobuf messages are skipped. An expected error matches any error. Each failure is one line.
"""

import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kcore.cel.compiler import check
from kcore.cel.engine import Budget
from kcore.cel.lexer import CompileError
from kcore.cel.parser import parse
from kcore.cel.releases import STORED
from kcore.cel.types import DYN
from kcore.cel.values import TYPE_NAMES, EvalError, UInt
from kcore.features.gates import DEFAULT

TOKEN = re.compile(r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|#.*|[{}<>]|[\w.+/-]+""")
MESSAGES = re.compile(r'TestAllTypes|google\.protobuf|object_value|enum_value|container|unknown|check_only')


def message(tokens: Iterator[str]) -> Any:
    """Protobuf's text format: the values of each field as a list. Adjacent strings are joined."""
    found = defaultdict(list)
    name = ''
    for token in tokens:
        if token in '}>':
            break
        if token[0] in '"\'':
            found[name][-1] += quoted(token)
        else:
            name = token
            value = next(tokens)
            if value in '{<':
                found[name].append(message(tokens))
            else:
                found[name].append(quoted(value) if value[0] in '"\'' else value)
    return found


def quoted(token: str) -> Any:
    return parse(token).value.encode() if re.search(r'(?<!\\)\\[uU]', token) else parse(f'b{token}').value


def value_of(given: Any) -> Any:
    [(kind, [value])] = given.items()
    makers = {
        'int64': int,
        'uint64': UInt,
        'double': float,
        'string': bytes.decode,
        'bytes': bytes,
        'null': lambda _: None,
        'bool': lambda v: v == 'true',
        'type': lambda v: TYPE_NAMES.get(v.decode()),
        'list': lambda v: [value_of(item) for item in v['values']],
        'map': lambda v: {value_of(e['key'][0]): value_of(e['value'][0]) for e in v['entries']},
    }
    return makers[kind.removesuffix('_value')](value)


def failure(source: str, test: Any) -> str:
    names = {b['key'][0].decode(): value_of(b['value'][0]['value'][0]) for b in test['bindings']}
    fails = test['eval_error'] or test['any_eval_errors']
    try:
        found = Budget(DEFAULT).evaluate(source, names)
    except (CompileError, EvalError) as e:
        return '' if fails else str(e)
    wanted: Any = True
    if fails:
        wanted = 'an error'
    elif test['value']:
        wanted = value_of(test['value'][0])
    if (type(found), found) != (type(wanted), wanted) and not repr(found) == repr(wanted) == 'nan':
        return f'{found!r} instead of {wanted!r}'
    try:
        if not test['disable_check']:
            check(source, dict.fromkeys(names, DYN), STORED)
    except CompileError as e:
        return str(e)
    return ''


def main() -> int:
    count: Counter[str] = Counter()
    for path in map(Path, sys.argv[1:]):
        document = message(t for t in TOKEN.findall(path.read_text()) if t[0] != '#')
        for test in (test for section in document['section'] for test in section['test']):
            source = test['expr'][0].decode()
            if MESSAGES.search(repr(test)):
                count['skipped'] += 1
            elif why := failure(source, test):
                count['failed'] += 1
                print(f'{path.stem}: {source!r}: {why.splitlines()[0]}')
            else:
                count['passed'] += 1
    print(dict(count))
    return 1 if count['failed'] else 0


if __name__ == '__main__':
    sys.exit(main())
