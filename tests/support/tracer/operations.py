"""Random operations on the files below the caller's root, with a log of their results."""

import contextlib
import errno
import os
import random
import stat
import struct

from kcore.tracing import system

NAMES = 'abcd'
MOUNTS = ('volume', 'sealed')
MODES = (0o777, 0o777, 0o777, 0o755, 0o555, 0o111, 0o771, 0o2777, 0o1777, 0o6777, 0o750, 0o666, 0o077)
FLAGS = (os.O_CREAT, os.O_CREAT | os.O_EXCL, os.O_CREAT | os.O_TRUNC, os.O_APPEND, os.O_NOFOLLOW, os.O_TRUNC)
RESTRICTIONS = (0, 4, 8, 8, 9, 16, 16, 17, 24, 64)
"""Sums of RESOLVE_NO_XDEV (1), NO_SYMLINKS (4), BENEATH (8) and IN_ROOT (16). The last two are invalid."""


def listed(directory):
    return sorted(set(os.listdir(directory)) - {'proc', 'sys', 'dev'})


def described(found):
    size = 0 if stat.S_ISDIR(found.st_mode) else found.st_size
    return stat.filemode(found.st_mode), found.st_uid, found.st_gid, size, found.st_mtime == 7


def read(path, directory=None):
    fd = os.open(path, os.O_RDONLY, dir_fd=directory)
    try:
        return listed(fd) if stat.S_ISDIR(os.fstat(fd).st_mode) else os.read(fd, 1000)
    finally:
        os.close(fd)


def everything(directory=''):
    for name in listed(directory or '/'):
        path = f'{directory}/{name}'
        found = os.lstat(path)
        yield path, described(found), os.readlink(path) if stat.S_ISLNK(found.st_mode) else read(path)
        if stat.S_ISDIR(found.st_mode):
            yield from everything(path)


class Operations:
    def __init__(self, seed):
        self._random = random.Random(seed)
        self._directory = os.open('/', os.O_RDONLY)
        self._known = ['/']

    def run(self, count):
        os.umask(0)
        os.setgroups([])
        names = [name for name in dir(self) if name.startswith('do_')] + ['do_mkdir', 'do_write'] * 2
        log = list(everything())
        self._known += [path for path, *_ in log]
        for _ in range(count):
            name = self._random.choice(names)
            path = self._path()
            self._other = self._path()
            self._mode = self._random.choice(MODES)
            user = 0 if name == 'do_link' else self._random.choice((0, 0, 0, 5))  # a sysctl restricts a user's links
            os.seteuid(user)
            try:
                result = getattr(self, name)(path, self._directory)
                self._known.append(path)
            except OSError as e:
                result = errno.errorcode[e.errno]
                if name == 'do_rename' and '/' in {path[-1], self._other[-1]}:
                    result = 'refused'  # kernels differ in when they look at a slash
                elif user and result in {'EROFS', 'EACCES', 'EBUSY'}:
                    result = 'refused'  # several may apply
            os.seteuid(0)
            log.append((name, user, path, self._other, oct(self._mode), result))
        return log + list(everything())

    def _path(self):
        pick = self._random.choice
        start = pick((pick(self._known), pick(self._known), pick(NAMES), f'/{pick(NAMES)}'))[:60]
        return start + pick(('', '', '', '', '', f'/{pick(NAMES)}', f'/{pick(NAMES)}', pick(('/', '/.', '/../a'))))

    def do_mkdir(self, path, at):
        os.mkdir(path, self._mode, dir_fd=at)

    def do_write(self, path, at):
        fd = os.open(path, os.O_WRONLY | self._random.choice(FLAGS), self._mode & 0o777, dir_fd=at)
        os.write(fd, self._other.encode())
        os.close(fd)

    def do_touch(self, path, at):
        os.utime(path, self._random.choice((None, (7, 7))), dir_fd=at)

    def do_read(self, path, at):
        return read(path, at)

    def do_open_without_atime(self, path, at):
        os.close(os.open(path, os.O_NOATIME | self._random.choice((os.O_RDONLY, os.O_RDWR)), dir_fd=at))

    def do_openat2(self, path, at):
        pick = self._random.choice
        flags = pick((os.O_RDONLY, os.O_PATH, os.O_PATH | os.O_NOFOLLOW, os.O_WRONLY | pick(FLAGS)))
        how = struct.pack('3Q', flags, self._mode & 0o777 if flags & os.O_CREAT else 0, pick(RESTRICTIONS))
        path = pick((path, path.lstrip('/'), f'../{path}'))
        while True:
            with contextlib.suppress(BlockingIOError):  # a rename anywhere on the machine makes the kernel give up
                fd = system.call('openat2', at, path.encode(), how, len(how))
                break
        found = os.fstat(fd)
        os.close(fd)
        return described(found)

    def do_stat(self, path, at):
        return described(os.stat(path, dir_fd=at, follow_symlinks=self._random.random() < 0.5))

    def do_access(self, path, at):
        return os.access(path, self._random.randrange(8), dir_fd=at, effective_ids=True)

    def do_symlink(self, path, at):
        os.symlink(self._other.rstrip('/') or '/', path, dir_fd=at)

    def do_readlink(self, path, at):
        return os.readlink(path, dir_fd=at)

    def do_link(self, path, at):
        os.link(self._other, path, dst_dir_fd=at, follow_symlinks=self._random.random() < 0.5)

    def do_unlink(self, path, at):
        os.unlink(path, dir_fd=at)

    def do_rmdir(self, path, at):
        os.rmdir(path)
        self._leave_removed()

    def do_rename(self, path, at):
        flags = self._random.choice((0, 0, 1, 2))
        system.call('renameat2', system.AT_FDCWD, self._other.encode(), at, path.encode(), flags)
        self._leave_removed()

    def _leave_removed(self):
        """Leave removed directories, from which `..` leads nowhere under the tracer."""
        try:
            os.getcwd()
        except FileNotFoundError:
            os.chdir('/')
        self.do_hold('/', None)

    def do_chmod(self, path, at):
        os.chmod(path, self._mode)

    def do_chown(self, path, at):
        os.chown(path, self._random.choice((0, 5)), self._random.choice((0, 6)), dir_fd=at, follow_symlinks=False)

    def do_truncate(self, path, at):
        os.truncate(path, 2)
        os.utime(path)  # file systems differ in whether the same size changes the time

    def do_change_opened(self, path, at):
        fd = os.open(path, self._random.choice((os.O_RDONLY, os.O_RDONLY, os.O_PATH)), dir_fd=at)
        try:
            os.fchmod(fd, self._mode & 0o777)
            os.utime(fd, (7, 7))
            return described(os.fstat(fd))
        finally:
            os.close(fd)

    def do_chdir(self, path, at):
        os.chdir(path)
        return os.getcwd()

    def do_hold(self, path, at):
        fd = os.open(path, os.O_PATH | os.O_DIRECTORY, dir_fd=at)
        os.close(self._directory)
        self._directory = fd
