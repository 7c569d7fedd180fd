"""The syntax of a warning's `fieldRef`. Upstream parses it as one action of a JSONPath template, and never runs it."""

import re

_WORD = r'[^ \t\r\n.,\[\]$@{}]'
_TOKEN = re.compile(
    rf"""[ @$]
    | \[\?\(.*?\)\]
    | \[(?!\?\()(?P<members>[^\]\n]*)\]
    | "(?:\\.|[^"\\\n])*" | '(?:\\.|[^'\\\n])*'
    | \.(?:\\.|{_WORD})*
    | [-+\d][\d.]*
    | \w{_WORD}*""",
    re.VERBOSE,
)
_MEMBER = re.compile(r"\*|'[^']*'|-?\d*(:-?\d*){0,2}")
_UNFINISHED = {
    '[?(': 'unterminated filter',
    '[': 'unterminated array',
    '"': 'unterminated quoted string',
    "'": 'unterminated quoted string',
    '\n': 'unclosed action',
}


def syntax_error(text: str) -> str:
    """Why the text is no JSONPath; empty if it is one. A closing brace ends the path."""
    at = 0
    while at < len(text) and text[at] != '}':
        token = _TOKEN.match(text, at)
        if token is None:
            unknown = f"unrecognized character in action: U+{ord(text[at]):04X} '{text[at]}'"
            return next((why for start, why in _UNFINISHED.items() if text.startswith(start, at)), unknown)
        for member in (token['members'] or '').split(','):
            if not _MEMBER.fullmatch(member.strip(' ')):
                return f'invalid array index {member.strip(" ")}'
        at = token.end()
    return ''
