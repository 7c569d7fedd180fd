"""The manual's shell blocks: finding their commands, and replaying them. Only the syntax that they use is known."""

import itertools
import re
import shlex
from collections.abc import Callable, Iterator

from tests.support.manual.pages import blocks

PROMPTED = re.compile(r'^\w*\$ ((?:.*\\\n)*.*)\n((?:(?!\w*\$ |```).+\n)*)', re.MULTILINE)
"""A command after a prompt, with its continuation lines, and the output below it."""
SUBSTITUTION = re.compile(r'\$\(([^()]*)\)')
PREFIX = re.compile(r'do|done|until|sudo|[{}]|\w+=.*')
SEPARATORS = {';', '|', '||', '&', '&&'}


def scripts(text: str) -> Iterator[str]:
    """The shell code in a page's blocks, without prompts and output."""
    yield from blocks(text, 'sh')
    for block in blocks(text, 'console'):
        yield from (command for command, _ in PROMPTED.findall(block))
    for block in blocks(text, 'ini'):
        yield from re.findall(r'^Exec\w+=(.*)', block, re.MULTILINE)


def commands(script: str) -> Iterator[list[str]]:
    """The words of each simple command, without variables, keywords and redirections."""
    script = re.sub(r'<<EOF\n.*?\nEOF|\\\n|\w+\(\) ', ' ', script, flags=re.DOTALL)
    script = re.sub(r'<(\w+)>', r'\1', script)
    for line in [*SUBSTITUTION.sub('X', script).splitlines(), *SUBSTITUTION.findall(script)]:
        lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        for separates, group in itertools.groupby(lexer, SEPARATORS.__contains__):
            words = list(itertools.takewhile('>'.__ne__, itertools.dropwhile(PREFIX.fullmatch, group)))
            if words and not separates and words[0] != 'for':
                yield words


def replay(text: str, run: Callable[[str], str]) -> None:
    """Runs each prompted command, and asserts that it prints the lines below it, in order. `…` matches anything."""
    steps = PROMPTED.findall(text)
    exports = ''
    assert len(steps) == text.count('\n$ ') > 0
    for command, shown in steps:
        output = run(f'exec 2>&1\n{exports}{command}')
        exports += f'{command}\n' if command.startswith(('export ', 'eval ')) else ''
        lines = (' '.join(line.split()) for line in output.splitlines())  # consumed in order
        for expected in shown.splitlines():
            pattern = re.escape(' '.join(expected.split())).replace('…', '.*')
            assert any(re.fullmatch(pattern, line) for line in lines), f'{command}\n{output}\nlacks: {expected}'
