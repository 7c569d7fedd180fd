"""The calls that take a path. An absolute path below one of the pod's mounts is led to the volume.

A path of one of the user's kubeconfigs is led to its cover.
"""

import os
from collections.abc import Mapping

from kcore.tracing.answers import PROCEED, Answer
from kubeling.guard.home.cover import PATH_ARGUMENTS, Cover, seen_from_here
from kubeling.lockstep.threads import CommandThread, Handler

_CALLS = {
    (0,): 'open creat stat lstat statfs access readlink chdir mkdir rmdir unlink chmod chown lchown truncate utime '
    'utimes mknod getxattr lgetxattr setxattr lsetxattr listxattr llistxattr execve',
    (1,): 'openat openat2 newfstatat statx faccessat faccessat2 readlinkat mkdirat unlinkat fchmodat fchownat '
    'utimensat mknodat inotify_add_watch symlink execveat',
    (2,): 'symlinkat',
    (0, 1): 'rename link',
    (1, 3): 'renameat renameat2 linkat',
}
_PLACES = {call: places for places, calls in _CALLS.items() for call in calls.split()}
"""The arguments of each call that are paths."""


class Files:
    """The pod's view of the machine's files."""

    def __init__(self, paths: Mapping[str, str], cover: Cover) -> None:
        self._cover = cover
        longest_first = sorted(paths, key=len, reverse=True)
        self._sources = {os.fsencode(path + '/'): os.fsencode(paths[path]) for path in longest_first}
        self._targets = tuple(self._sources)
        self.calls: dict[str, Handler] = dict.fromkeys(PATH_ARGUMENTS if cover.files else (), self._redirect)
        self.calls |= dict.fromkeys(_PLACES if paths else (), self._redirect)

    def _redirect(self, t: CommandThread) -> Answer:
        folders = {place: folder for folder, place in PATH_ARGUMENTS.get(t.call, ())}
        for place in _PLACES[t.call]:
            path = t.text(place) if t.arguments[place] else b''
            real = self._real(path)
            if place in folders and self._cover.concerns(real):
                named = seen_from_here(t.tid, t.arguments, folders[place], real)
                real = os.fsencode(self._cover.of(t.call, named) or real)
            if real != path:
                t.change_text(place, real)
        return PROCEED

    def _real(self, path: bytes) -> bytes:
        folder = os.path.normpath(path) + b'/'
        if not folder.startswith(self._targets):
            return path
        target = next(filter(folder.startswith, self._targets))
        return self._sources[target] + folder[len(target) - 1 : -1]
