"""The three patch formats that carry a difference: JSON Patch, JSON Merge Patch and strategic merge.

No function changes its arguments; results share unchanged parts with them.
"""

from kcore.meta.objects import Obj
from kcore.meta.patch.errors import BadPatch, PatchError, PatchFailed, PatchTooLarge, ValueDiffers
from kcore.meta.patch.jsonpatch import COPIED_BYTES_MAX, MAX_JSON_PATCH_OPERATIONS, REJECTED, json_patch
from kcore.meta.patch.merge import merge_patch, two_way_merge_patch
from kcore.meta.patch.strategic import REPEATS_MAX, strategic_merge_patch

__all__ = [
    'COPIED_BYTES_MAX',
    'MAX_JSON_PATCH_OPERATIONS',
    'REJECTED',
    'REPEATS_MAX',
    'BadPatch',
    'Obj',
    'PatchError',
    'PatchFailed',
    'PatchTooLarge',
    'ValueDiffers',
    'json_patch',
    'merge_patch',
    'strategic_merge_patch',
    'two_way_merge_patch',
]
