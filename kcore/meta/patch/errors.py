"""Why a patch cannot be applied."""

from collections.abc import Callable
from typing import Any

import orjson

SHOWN_CHARS_MAX = 200
"""Most characters of a failed operation's path in an error message."""


class PatchError(ValueError):
    """The patch cannot be applied."""

    def __init__(self, *args: object, detail: str = '') -> None:
        super().__init__(*args)
        self.detail = detail or str(self)
        """The error as upstream's library words it. Only the errors of admission show that."""


class BadPatch(PatchError):
    """The patch itself is malformed (400)."""


class PatchFailed(PatchError):
    """A well-formed patch does not fit this object: a failed `test`, a path that is not there (422)."""


class ValueDiffers(PatchFailed):
    """A `test` operation has found another value."""


class PatchTooLarge(PatchError):
    """More operations than `MAX_JSON_PATCH_OPERATIONS` (413)."""


def guarded(merge: Callable[[], Any]) -> Any:
    try:
        return merge()
    except RecursionError, orjson.JSONEncodeError:
        raise BadPatch('the patch is nested too deeply') from None
