"""On a kernel without openat2, paths below a directory resolve as they do with it."""

import itertools
import os

import pytest

from knode.node.linux import kernel

LINKS = {'up': '..', 'root': '/', 'absolute': '/d/f', 'loop': 'loop', 'dangling': 'none', 'd/up': '../d/'}
NAMES = ('', '.', '..', 'd', 'f', 'up', 'root', 'absolute', 'loop', 'dangling')
NO_SUCH_CALL = 9999


def outcome(root, path, resolve, flags):
    try:
        fd = kernel.open_path(root, path, resolve, flags)
    except OSError as e:
        return e.strerror
    if fd < 0:
        return 'missing'
    try:
        return os.readlink(f'/proc/self/fd/{fd}')
    finally:
        os.close(fd)


def settled_outcome(*arguments):
    """The kernel asks for another try of `..` if anything on the machine was renamed or mounted meanwhile."""
    outcomes = (outcome(*arguments) for _ in itertools.count())
    return next(found for found in outcomes if 'temporarily' not in found)


@pytest.mark.parametrize('follows', [True, False])
@pytest.mark.parametrize(
    'resolve', [kernel.RESOLVE_IN_ROOT, kernel.RESOLVE_BENEATH, kernel.RESOLVE_BENEATH | kernel.RESOLVE_NO_SYMLINKS]
)
def test_the_walk_agrees_with_the_kernel(tmp_path, monkeypatch, request, resolve, follows):
    (tmp_path / 'd').mkdir()
    (tmp_path / 'd/f').touch()
    for name, target in LINKS.items():
        (tmp_path / name).symlink_to(target)
    root = os.open(tmp_path, os.O_PATH)
    request.addfinalizer(lambda: os.close(root))
    flags = os.O_RDONLY if follows else os.O_PATH | os.O_NOFOLLOW
    paths = ['/'.join(names) for count in (1, 3) for names in itertools.product(NAMES, repeat=count)]
    by_kernel = {path: settled_outcome(root, path, resolve, flags) for path in paths}
    monkeypatch.setitem(kernel.SYSCALL_NUMBERS, 'openat2', NO_SUCH_CALL)
    assert {path: outcome(root, path, resolve, flags) for path in paths} == by_kernel
