"""The value of `--chmod`: an octal number, or symbolic clauses such as `u=rwX,go=rX`. Source: chmod(1)."""

import re
import stat

from kubeling.build.errors import BuildError

_CLAUSE = re.compile(r'([ugoa]*)((?:[-+=](?:[ugo]|[rwxXst]*))+)')
_WHO = {'u': 0o4700, 'g': 0o2070, 'o': 0o1007, 'a': 0o7777}
_WHAT = {'r': 0o444, 'w': 0o222, 'x': 0o111, 's': 0o6000, 't': 0o1000}
_SHIFTS = {'u': 6, 'g': 3, 'o': 0}


def changed(old: int, text: str) -> int:
    """The permissions of a file with the mode `old` after the change, which may be empty. Raises BuildError."""
    if re.fullmatch(r'0*[0-7]{1,4}', text):
        return int(text, 8)
    mode = stat.S_IMODE(old)
    for clause in text.split(',') if text else ():
        found = _CLAUSE.fullmatch(clause)
        if not found:
            raise BuildError(f'--chmod={text} is neither an octal mode up to 7777 nor a symbolic one')
        who = 0
        for letter in found[1] or 'a':
            who |= _WHO[letter]
        for operator, letters in re.findall(r'([-+=])(\w*)', found[2]):
            bits = (mode >> _SHIFTS[letters] & 7) * 0o111 if letters in _SHIFTS else 0
            for letter in letters.replace('X', 'x' if stat.S_ISDIR(old) or mode & 0o111 else ''):
                bits |= _WHAT.get(letter, 0)
            kept = mode & ~who if operator == '=' else mode
            mode = kept & ~(bits & who) if operator == '-' else kept | bits & who
    return mode
