"""The mount namespace in which a node's root directory has its mounts, and the agent's operations in it.

The root is a shared mount there. The shims of the pods that use it start from this namespace, so a mount below the
root reaches all of them. No process owns the namespace: the agent and these shims each keep a descriptor of it, and the
kernel ends it with the last one. The machine never sees its mounts. The node's IPC namespace is bound to a file there,
and so lives as long.
Source: the kernel's filesystems/sharedsubtree.rst, mount_namespaces(7).
"""

import contextlib
import errno
import os
import stat
import sys
from collections.abc import Collection, Mapping
from typing import Any

from knode.node.linux import kernel
from knode.node.linux.kernel import MS_BIND, MS_NODEV, MS_NOSUID, MS_RDONLY, MS_REC, MS_SHARED, MS_SLAVE
from knode.runtime.shim import kernel_paths, pod_volumes, single_user
from knode.runtime.shim.contract import NODE_ROOT_FD, OF_KERNEL, SHM
from knode.runtime.shim.mounts import UNDER, cover, detach_all, open_within
from knode.runtime.tracer.filesystem import stored


def enter(namespace: int) -> None:
    """Enter the namespace, and keep it where the next agent looks for it. Raises OSError."""
    os.dup2(namespace, NODE_ROOT_FD, inheritable=False)
    os.close(namespace)
    kernel.join(NODE_ROOT_FD, kernel.CLONE_NEWNS)


def join_ipc(path: str) -> None:
    """Enter the node's IPC namespace, after `enter`. Raises OSError."""
    namespace = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    kernel.join(namespace, kernel.CLONE_NEWIPC)
    os.close(namespace)


def run(operation: Mapping[str, Any], namespace: int) -> dict[str, Any]:
    """Run one operation of `knode.runtime.node_root`. Only for a child that exits afterwards.

    An OSError becomes the answer's `errno` and `path`.
    """
    try:
        if 'contents' in operation:
            failed = _populate(operation['root'], operation['contents'], namespace)
            return {'pid': os.getpid(), 'failed': failed}
        trees = pod_volumes.copy_volumes(operation['shim'], operation['volumes']) if operation.get('volumes') else {}
        enter(namespace)
        has_notes = single_user.has_one_id()
        _confine(operation['root'])
        if 'show' in operation:
            pod_volumes.show(operation['show'], trees, operation['links'])
            return {}
        if 'hide' in operation:
            pod_volumes.hide(operation['hide'])
            return {}
        if 'remove' in operation:
            for path in operation['remove']:
                with contextlib.suppress(FileNotFoundError):
                    os.rmdir(os.path.realpath(path))
            return {}
        path = _make(operation['open'], '')
        if operation['missing'] and not os.path.exists(path):
            kernel_paths.check_new(path, operation['own'])
            _make(path, operation['missing'])
            if has_notes:
                stored.give_to_root(path)
        return {'pid': os.getpid(), 'fd': open_within('/', path), 'path': path}
    except OSError as e:
        return {'errno': e.errno or errno.EIO, 'path': e.filename}


def _confine(root: str) -> None:
    sys.meta_path.clear()  # from here on an import would run what pods have written
    os.chroot(root)
    os.chdir('/')
    os.umask(0o022)


def _make(path: str, missing: str) -> str:
    """Resolve a path, and create it as a `directory` or a `file` if it is missing and `missing` says so."""
    path = os.path.realpath(path)  # it reads the links of /proc as text, so that they cannot lead out
    if missing == 'directory' and not os.path.lexists(path):
        os.makedirs(path, 0o755, exist_ok=True)
    elif missing == 'file':
        with contextlib.suppress(FileExistsError):
            os.mknod(path, 0o644)
    return path


def _populate(root: str, contents: Mapping[str, Any], namespace: int) -> dict[str, str]:
    """Add what the root lacks. A new namespace is made if none is given, or if it belongs to another user namespace.

    A mount that fails leaves the others alone. Returns the reason for each such target.
    """
    new = not _entered(namespace)
    if new:
        kernel.unshare(kernel.CLONE_NEWNS)
        kernel.mount('none', '/', flags=MS_REC | MS_SLAVE)
    _keep_ipc(contents['ipc'])
    trees = []
    failed = {}
    for source, target, read_only in contents['mounts']:
        if new or not (source == target and target in OF_KERNEL):  # `host_paths` relies on one mount of each
            try:
                trees.append((kernel.copy_tree(source), target, read_only))
            except OSError as e:
                failed[target] = str(e.strerror)
    shm = os.stat(SHM) if os.path.exists(SHM) else None
    if new:
        kernel.mount(root, root, flags=MS_BIND)
    _confine(root)
    if new:  # later these paths may lead into directories of the machine
        _make_files(contents)
    if shm and (new or not os.path.exists(SHM) or os.path.samestat(shm, os.stat(SHM))):
        after_dev = 1 if new else 0
        trees.insert(after_dev, (kernel.new_tree('tmpfs', MS_NOSUID | MS_NODEV, 'mode=1777'), SHM, False))
    for n, (tree, target, read_only) in enumerate(trees, 1):
        if not any(f'{target}/'.startswith(f'{later}/') for _, later, _ in trees[n:]):  # else that one covers it
            try:
                _attach(tree, target, contents['own'], read_only=read_only)
            except OSError as e:
                failed[target] = str(e.strerror)
    kernel.mount('none', '/', flags=MS_REC | MS_SHARED)
    return failed


def _keep_ipc(path: str) -> None:
    """Bind a new IPC namespace to a file, unless it has one."""
    own = '/proc/self/ns/ipc'
    with contextlib.suppress(FileExistsError):
        os.mknod(path, 0o600)
    if os.stat(path).st_dev != os.stat(own).st_dev:
        kernel.unshare(kernel.CLONE_NEWIPC)
        kernel.mount(own, path, flags=MS_BIND)


def _make_files(contents: Mapping[str, Any]) -> None:
    for path, target in contents['links'].items():
        _make(os.path.dirname(path), 'directory')
        if not os.path.lexists(path):
            os.symlink(target, path)
    kernel.mount('tmpfs', _make('/run', 'directory'), 'tmpfs', MS_NOSUID | MS_NODEV, 'mode=755')
    for path in contents['directories']:
        _make(path, 'directory')
    os.chmod(_make('/tmp', 'directory'), 0o1777)  # noqa: S103, S108 — the node's own


def _entered(namespace: int) -> bool:
    if namespace >= 0:
        with contextlib.suppress(PermissionError):
            enter(namespace)
            return True
    return False


def _attach(tree: int, target: str, own: Collection[str], *, read_only: bool) -> None:
    source = os.fstat(tree)
    is_directory = stat.S_ISDIR(source.st_mode)
    target = _make_mount_point(target, 'directory' if is_directory else 'file', own)
    if os.path.isdir(target) != is_directory:
        raise OSError(errno.ENOTDIR, 'a file and a directory cannot cover each other')
    shown = f'{target}/{UNDER}' if _is_covered(target) else target
    if not os.path.samestat(source, os.stat(shown)):
        detach_all(target)  # nothing can be mounted on a source that was removed
        kernel.set_propagation(tree, MS_SLAVE)  # it may contain the root itself
        kernel.attach_tree(kernel.restrict(tree, MS_RDONLY, recursive=True) if read_only else tree, target)


def _make_mount_point(target: str, missing: str, own: Collection[str]) -> str:
    """Like `_make`. A directory of the machine that may not be written is first covered by a copy of its entries."""
    target = there = os.path.realpath(target)
    while not os.path.lexists(there):
        there = os.path.dirname(there)
    if there == target:
        return target
    with contextlib.ExitStack() as stack:
        if os.path.isdir(there) and (kernel_paths.is_of_machine(there, own) or not os.access(there, os.W_OK)):
            if not _is_covered(there):
                cover(there, '')
            kernel.set_read_only(there, value=False, recursive=False)
            stack.callback(kernel.set_read_only, there, value=True, recursive=False)
        _make(os.path.dirname(target), 'directory')
        return _make(target, missing)


def _is_covered(directory: str) -> bool:
    return os.path.ismount(f'{directory}/{UNDER}')
