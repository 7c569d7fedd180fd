"""Bounds the time and the memory that planning a build takes.

Work is counted and not timed, so a Dockerfile is refused on every machine or on none. The unit is one character that is
copied or kept. All other work is converted to what it costs beside that.
"""

from kubeling.build.errors import BuildError

WORK_MAX = 64_000_000
SCANNED_CHAR = 8
"""The cost of a character that a loop in Python looks at."""
ENTRY = 32
"""The cost of an entry in a table, besides its characters."""
OBJECT = 512
"""The cost of a step, a source, a mount or a compiled pattern."""


class Budget:
    """The work that one plan may still do."""

    def __init__(self) -> None:
        self._left = WORK_MAX

    def spend(self, work: int) -> None:
        """Count work before it is done. Raises BuildError."""
        self._left -= work
        if self._left < 0:
            raise BuildError(
                f'the Dockerfile is too large: up to here it takes the work of more than {WORK_MAX} characters; '
                'use shorter values or fewer instructions'
            )
