"""Removes whole trees, however deep they are."""

import os

MOVED = '.removed-'


def remove(root: str) -> int:
    """Remove a tree and return the bytes freed. A missing root is ignored.

    Directories are first moved to the top: paths can exceed PATH_MAX, and the depth can exceed the recursion limit.
    """
    if not os.path.isdir(root) or os.path.islink(root):
        return 0
    _open_up(root, os.lstat(root))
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
            _open_up(entry.path, stat)
            target = entry.path
            if directory != root:
                while os.path.lexists(f'{root}/{MOVED}{moved}'):
                    moved += 1
                target = f'{root}/{MOVED}{moved}'
                os.rename(entry.path, target)
            waiting.append(target)
        if directory != root:
            os.rmdir(directory)
    os.rmdir(root)
    return freed


def _open_up(directory: str, found: os.stat_result) -> None:
    """Let a user empty a directory of theirs that a container or overlayfs has closed.

    Root of a user namespace needs that too, if the directory's group has no mapping there.
    """
    if found.st_mode & 0o700 != 0o700 and not os.access(directory, os.R_OK | os.W_OK | os.X_OK):
        os.chmod(directory, 0o700)
