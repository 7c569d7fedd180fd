"""A container's program that changes files at random: `python -c SOURCE SEED COUNT DIRECTORY...`.

It works in the directories, and makes links between them. It prints each operation that succeeded, with its path.
"""

import os
import random
import shutil
import sys

NAMES = ('a', 'b', 'c')


def write(path, other):
    with open(path, 'a') as file:
        file.write(other)


def replace_by_link(path, other):
    if os.path.lexists(path):
        os.rename(path, f'{path}.{random.getrandbits(32)}')
    os.symlink(other, path)


def change_opened(path, other):
    """Change a file through a descriptor that is only open for reading."""
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fchmod(fd, 0o770)
        os.utime(fd, (7, 7))
    finally:
        os.close(fd)


OPERATIONS = {
    'write': write,
    'replace_by_link': replace_by_link,
    'change_opened': change_opened,
    'rename': os.rename,
    'link': lambda path, other: os.link(path, other, follow_symlinks=False),
    'mkdir': lambda path, _: os.makedirs(path),
    'unlink': lambda path, _: os.unlink(path),
    'rmtree': lambda path, _: shutil.rmtree(path),
    'chmod': lambda path, _: os.chmod(path, 0o750),
    'truncate': lambda path, _: os.truncate(path, 1),
    'chdir': lambda path, _: os.chdir(path),
}


def main(seed, count, *directories):
    random.seed(int(seed))
    os.chdir(directories[0])
    starts = (*directories, '.', '..')
    for _ in range(int(count)):
        name = random.choice(list(OPERATIONS))
        # A path always ends in one of NAMES, so that no operation meets a file that the test did not make.
        path = os.path.join(random.choice(starts), *random.choices(NAMES, k=random.choice((1, 1, 2, 3))))
        other = os.path.join(random.choice(directories), *random.choices(NAMES, k=random.choice((0, 1, 2))))
        if random.random() < 0.3:  # a rename or a hard link succeeds only within one mount
            other = os.path.join(os.path.dirname(path), random.choice(NAMES))
        try:
            OPERATIONS[name](path, other)
        except OSError:
            continue
        print(name, path)


if __name__ == '__main__':
    main(*sys.argv[1:])
