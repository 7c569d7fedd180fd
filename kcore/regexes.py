"""Bounds the time that RE2 takes to compile the regular expressions of users.

RE2 expands Unicode classes and counted repetitions before it applies its memory limit, so they are counted in the text.
Its last pass can be quadratic in the size of the program, so a trial with little memory comes first.
Source: google/re2, re2/{parse,simplify,compile,prog}.cc.
"""

import re
from typing import Any

import re2

CLASSES_MAX = 16
"""The most Unicode classes in expressions that are compiled together."""
REPEATS_MAX = 10_000
"""The most counted repetitions in expressions that are compiled together."""
INSTRUCTIONS_MAX = 10_000
"""The most instructions in expressions that are compiled together."""
_INSTRUCTION_BYTES = 18
"""Bytes of RE2's `max_mem` per instruction, with room for the instructions that the last pass removes."""
_COSTLY = re.compile(rb'(\\[pP])|\\x\{|\\.|\{(?:\d+,)?(\d{1,4}),?\}', re.DOTALL)


def within(count: int, limit: int, what: str) -> None:
    """Raise ValueError if `count` exceeds `limit`."""
    if count > limit:
        raise ValueError(f'{count} {what}, the limit is {limit}')


class Budget:
    """The cost limit that expressions compiled together share. program_max: most instructions of each."""

    def __init__(self, program_max: int) -> None:
        self._program_max = program_max
        self._classes = self._repeats = self._instructions = 0

    def admit(self, pattern: bytes, encoding: Any = re2.Options.Encoding.UTF8) -> int:
        """Charge a pattern and return its number of groups. Raises ValueError for an invalid or costly pattern."""
        for unicode_class, repeats in _COSTLY.findall(pattern):
            self._classes += bool(unicode_class)
            self._repeats += int(repeats or 0)
        within(self._classes, CLASSES_MAX, 'Unicode classes')
        within(self._repeats, REPEATS_MAX, 'counted repetitions')
        options = re2.Options()
        options.log_errors = False
        options.encoding = encoding
        options.max_mem = self._program_max * _INSTRUCTION_BYTES
        try:
            trial = re2.compile(pattern, options)
        except re2.error as e:
            reason = e.args[0].decode(errors='replace')
            if reason.startswith('pattern too large'):
                reason = f'too many instructions, the limit is {self._program_max}'
            raise ValueError(reason) from None
        self._instructions += trial.programsize
        within(trial.programsize, self._program_max, 'instructions')
        within(self._instructions, INSTRUCTIONS_MAX, 'instructions in all')
        return int(trial.groups)
