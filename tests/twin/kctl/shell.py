"""Finds the kubectl command lines in shell scripts, GitHub workflows, Makefiles and Markdown. It runs nothing.

shlex does not serve, because it knows neither `$(...)` nor here-documents, and most lines of a script are inside those.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import yaml

UNKNOWN = '\0'
"""Stands in a word for a value that only a run of the script would tell."""
_PROGRAM = re.compile(r'(\S*/)?kubectl')
_PREFIX = re.compile(r'if|then|elif|else|while|until|do|!|\{|time|sudo|exec|command|eval|env|watch|xargs|timeout|retry')
_PREFIX_ARGUMENT = re.compile(r'-.*|[\d\0]+[smh]?|\{\}|\w+=.*', re.DOTALL)
_ASSIGNMENT = re.compile(r'(\w+)=(.*)', re.DOTALL)
_VARIABLE = re.compile(r'\$(?:\{(\w+)(?::?[-=]([^{}$]*))?\}|(\w+|[@*#?!$])|\{(?:[^{}]|\{[^{}]*\})*\})')
_REDIRECTION = re.compile(r'(\d?>>?&?|&>>?|<<<|<(?!<))(?!\()')
_HERE_DOCUMENT = re.compile(r'<<-?\s*\\?[\'"]?([\w.-]+)[\'"]?')
_PLACEHOLDER = re.compile(r'<[A-Za-z][\w ./:-]*>')
"""What a tutorial's reader fills in, such as `<pod name>`."""


def kubectl_lines(file: Path) -> list[list[str]]:
    """The arguments of each call of kubectl in a file."""
    variables: dict[str, str] = {}
    commands = [words for code in _code_of(file, variables) for words in _Reader(code, variables).commands()]
    return [arguments for words in commands if (arguments := _kubectl_arguments(words))]


def _kubectl_arguments(words: list[str]) -> list[str]:
    for at, word in enumerate(words):
        if _PROGRAM.fullmatch(word):
            return words[at + 1 :]
        if not (_PREFIX.fullmatch(word) or _PREFIX_ARGUMENT.fullmatch(word)):
            break
    return []


def _code_of(file: Path, variables: dict[str, str]) -> Iterator[str]:
    """The pieces of shell code in a file. The variables of a Makefile are added to `variables`."""
    text = file.read_text(errors='replace').replace('\0', '')
    if file.suffix == '.md':
        for _fence, block in re.findall(r'(?ms)^\s*(```+|~~~+)[^\n]*\n(.*?)^\s*\1', text):
            without_prompts = re.sub(r'(?m)^[ \t]*(\S*[$%]|>) (?=\S)', '', block)
            # A block also holds output, whose quotes need not be balanced.
            yield from re.split(r'(?m)^(?=kubectl )', _PLACEHOLDER.sub(UNKNOWN, without_prompts))
    elif file.suffix in {'.yaml', '.yml'}:
        yield from _steps(yaml.safe_load(re.sub(r'\$\{\{.*?\}\}', '$_', text)))
    elif file.suffix == '.mk' or file.name.endswith('Makefile'):
        text = text.replace('\\\n', ' ')
        variables.update(re.findall(r'(?m)^(\w+) *[?:]?= *([^$#\n]*?) *$', text))
        for recipe in re.findall(r'(?m)^\t[@+-]*(.*)', text):
            recipe_in_shell = re.sub(r'(?<!\$)\$\((\w+)\)', r'${\1}', recipe).replace('$(shell ', '$(')
            yield recipe_in_shell.replace('$$', '$')
    else:
        yield text


def _steps(node: object) -> Iterator[str]:
    if isinstance(node, dict) and isinstance(node.get('run'), str):
        yield node['run']
    elif isinstance(node, dict | list):
        for child in node.values() if isinstance(node, dict) else node:
            yield from _steps(child)


class _Reader:
    """Splits shell code into simple commands, and fills in the variables whose values stand in the file."""

    def __init__(self, code: str, variables: dict[str, str]) -> None:
        self._code = code
        self._at = 0
        self._variables = variables
        self._found: list[list[str]] = []

    def commands(self) -> list[list[str]]:
        self._read_until('')
        return self._found

    def _take(self, pattern: str | re.Pattern[str]) -> re.Match[str] | None:
        found = re.compile(pattern).match(self._code, self._at)
        if found:
            self._at = found.end()
        return found

    def _read_until(self, end: str) -> None:
        words: list[str] = []
        delimiters: list[str] = []
        while self._at < len(self._code) and not (end and self._take(re.escape(end))):
            if self._take(r'[ \t]+|\\[ \t]*\n|#.*'):
                continue
            if self._take(_REDIRECTION):
                self._take(' *')
                self._words(end)
            elif document := self._take(_HERE_DOCUMENT):
                delimiters.append(document[1])
            elif separator := self._take(r'[\n;|&()]|<<'):
                self._note(words)
                words = []
                if separator[0] == '(':
                    self._read_until(')')
                while separator[0] == '\n' and delimiters:
                    self._take(rf'(?ms).*?^\s*{re.escape(delimiters.pop(0))}\b')
            else:
                words += self._words(end)
        self._note(words)

    def _note(self, words: list[str]) -> None:
        self._found.append(words)
        for word in words[1:] if words[:1] in (['export'], ['local'], ['readonly']) else words[:1]:
            if assignment := _ASSIGNMENT.fullmatch(word):
                self._variables[assignment[1]] = assignment[2]

    def _words(self, end: str) -> list[str]:
        """Read one word. A variable without quotes may make several of it, or none."""
        start = self._at
        word = ''
        while not self._code.startswith(end or '\n', self._at):
            if quoted := self._take(r"\$?'([^']*)'?"):
                word += quoted[1]
            elif self._take('"'):
                word += self._in_double_quotes()
            elif escaped := self._take(r'(?s)\\(.?)'):
                word += escaped[1].strip('\n')
            elif (value := self._expansion()) is not None:
                word += value
            elif plain := self._take(r'[^ \t\n;|&()<>]'):
                word += plain[0]
            else:
                break
        is_variable = _VARIABLE.fullmatch(self._code, start, self._at)
        return word.split() if is_variable else [word]

    def _in_double_quotes(self) -> str:
        text = ''
        while self._at < len(self._code) and not self._take('"'):
            if (value := self._expansion()) is not None:
                text += value or UNKNOWN  # a script that quotes an empty variable sets it elsewhere
            elif character := self._take(r'(?s)\\\n|\\(["$`\\])|(.)'):
                text += character[1] or character[2] or ''
        return text

    def _expansion(self) -> str | None:
        if opening := self._take(r'[$<>]\(|`'):
            self._read_until('`' if opening[0] == '`' else ')')
            return UNKNOWN
        variable = self._take(_VARIABLE)
        if not variable:
            return None
        name = variable[1] or variable[3] or ''
        value = self._variables.get(name, UNKNOWN if variable[2] is None else variable[2])
        is_program = re.fullmatch(r'(?i)kubectl(_(bin|cmd|cli))?', name) and not _PROGRAM.match(value)
        return 'kubectl' if is_program else value
