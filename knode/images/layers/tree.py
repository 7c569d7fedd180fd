"""Removes whole trees, however deep they are."""

from __future__ import annotations

import os

MOVED = '.removed-'


def remove(root: str) -> int:
    """Remove a tree and return the bytes freed. A missing root is ignored.

    Directories are first moved to the top: paths can exceed PATH_MAX, and the depth can exceed the recursion limit.
    """
    if not os.path.isdir(root) or os.path.islink(root):
        return 0
    freed = 0
    moved = 0
    waiting = [root]
    while waiting:
        directory = waiting.pop()
        with os.scandir(directory) as entries:
            listed = list(entries)
        for entry in listed:
            stat = entry.stat(follow_symlinks=False)
            if not entry.is_dir(follow_symlinks=False):
                freed += stat.st_blocks * 512 if stat.st_nlink == 1 else 0
                os.unlink(entry.path)
                continue
            freed += stat.st_blocks * 512
            target = entry.path
            if directory != root:
                while os.path.lexists(target := f'{root}/{MOVED}{moved}'):
                    moved += 1
                os.rename(entry.path, target)
            waiting.append(target)
        if directory != root:
            os.rmdir(directory)
    os.rmdir(root)
    return freed
