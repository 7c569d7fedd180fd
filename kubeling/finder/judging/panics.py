"""Finds panics in an operator's output. Frameworks catch them and go on, so the process need not exit."""

import re
from collections.abc import Sequence
from pathlib import PurePosixPath

from kubeling.finder.judging.records import Effect
from kubeling.finder.results import Severity

STACK_LINES_MAX = 60
LINES_SHOWN = 12
LINE_CHARS_MAX = 500
CAUSE_CHARS_MAX = 160
_GO = re.compile(
    r'^(?:panic|fatal error): (.*)'
    r'|Observed a panic(?: in reconciler)?: "?([^"\t]*)'  # older versions of controller-runtime and client-go
    r'|Observed a panic.*?\bpanic"?[:=] ?"([^"]*)'
    r'|http2?: panic serving \S+ (.*)'
)
_MISTAKE = re.compile(r'^(?:Key|Index|Type|Attribute|Name|UnboundLocal|ZeroDivision|Reference)Error: .*')
"""The exceptions of Python and JavaScript that stand for a mistake in the code. Others report a failed request."""
_GO_FRAME = re.compile(r'([\w.@-]+)/([\w.-]+\.go):(\d+)')
_PYTHON_FRAME = re.compile(r'^ +File "(.*)", line (\d+)', re.MULTILINE)
_NODE_FRAME = re.compile(r' +at .*?([^/( ]+):(\d+):\d+\)?$')


def panic_in(lines: Sequence[str]) -> Effect | None:
    """The first panic in some output."""
    for index, line in enumerate(lines):
        panic = _GO.search(line) if 'panic' in line or line.startswith('fatal') else None
        if panic:
            stack = lines[index : index + STACK_LINES_MAX]
            return _effect(''.join(panic.groups('')), _go_place('\n'.join(stack)), stack[:LINES_SHOWN])
        if not _MISTAKE.match(line):
            continue
        # Node prints the stack after the error, and Python before it.
        frame = _NODE_FRAME.match(''.join(lines[index + 1 : index + 2]))
        if frame:
            return _effect(line, f'{frame[1]}:{frame[2]}', lines[index : index + LINES_SHOWN])
        stack = lines[max(0, index + 1 - LINES_SHOWN) : index + 1]
        frames = _PYTHON_FRAME.findall('\n'.join(stack))
        is_handled = any(later.startswith(('During handling', 'The above')) for later in lines[index + 1 : index + 3])
        if frames and not is_handled:
            own = [(file, number) for file, number in frames if '/lib/python' not in file]
            file, number = (own or frames)[-1]
            return _effect(line, f'{PurePosixPath(file).name}:{number}', stack)
    return None


def exit_of(code: int, lines: Sequence[str]) -> Effect:
    """The effect of an exit, from the output up to it."""
    text = f'the operator exits with code {code}'
    panic = panic_in(lines)
    if panic:
        return Effect(Severity.EXIT, 'exit', panic.text.replace('the operator', f'{text}, as it', 1), log=panic.log)
    return Effect(Severity.EXIT, 'exit', text, log=_shown(lines[-LINES_SHOWN:]))


def _go_place(stack: str) -> str:
    """The frame that panicked. A handler's stack begins with the handler itself, and goes through the runtime."""
    _, _, below = stack.partition('runtime/panic.go')
    frames = _GO_FRAME.findall(below or stack)
    return next((f'{file}:{number}' for folder, file, number in frames if folder != 'runtime'), '')


def _effect(cause: str, place: str, lines: Sequence[str]) -> Effect:
    cause = cause[:CAUSE_CHARS_MAX]
    text = f'the operator panics at {place}: {cause}' if place else f'the operator panics: {cause}'
    # Without its numbers, the id survives an edit of other lines of the file.
    return Effect(Severity.EXIT, 'panic', text, mark=re.sub(r'\d+', '', text), log=_shown(lines))


def _shown(lines: Sequence[str]) -> tuple[str, ...]:
    return tuple(line[:LINE_CHARS_MAX] for line in lines)
