"""Checks volumes on a file system with project quotas. As root: `python -m tests.support.storage.quota_check DIR`."""

import os
import shutil
import sys

from knode.localvolumes import operations, trees

MIB = 1 << 20


def fill(path: str) -> int:
    """Append as an unprivileged user until that fails, or 32 MiB. Returns the file's size in MiB."""
    file = os.open(f'{path}/file', os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_SYNC)
    os.seteuid(1000)
    try:
        for _ in range(128):
            os.write(file, b'x' * (MIB // 4))
    except OSError as e:
        print(f'{path}: {e.strerror}')
    os.seteuid(0)
    os.close(file)
    return round(os.path.getsize(f'{path}/file') / MIB)


def main(root: str) -> None:
    first = f'{root}/first'
    second = f'{root}/second'
    status = operations.create(first, 4 * MIB, '')
    assert status['enforced'], 'this file system does not enforce project quotas'
    assert shutil.disk_usage(status['path']).total == 4 * MIB
    assert fill(status['path']) == 4
    operations.resize(first, 8 * MIB)
    assert fill(status['path']) == round(operations.measure(first)['used'] / MIB) == 8
    before = shutil.disk_usage(root).used
    reflinks = trees.has_reflinks(root)
    clone = operations.create(second, 12 * MIB, first)
    print(f'the clone took {round((shutil.disk_usage(root).used - before) / MIB)} MiB; reflinks: {reflinks}')
    assert fill(clone['path']) == 12
    operations.delete(first)
    operations.delete(second)
    print('quotas work')


if __name__ == '__main__':
    main(sys.argv[1])
