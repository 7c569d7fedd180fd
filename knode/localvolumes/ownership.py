"""Keeps a node at the kind of user ids that its data were written with, and changes it on request.

The owners of files mean something else with one id than with a range. The volume store records the kind for all nodes
that share it, and each node's folder for its pods and its root directory. A node also converts the folders of its
siblings, which may hold volumes and have no agent. The tracing sandbox has one real id, also for root, and keeps the
owners in notes (`noted`).

Irreversible: all owners are changed only while no pod of the store's nodes runs. A damaged state counts as running.
"""

import contextlib
import os
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import structlog

from kcore import filelocks, presence
from kcore.contracts.holders import ROOT
from kcore.env import Env
from knode.localvolumes.reclaiming import live_pods
from knode.localvolumes.roots import folders_beside
from knode.localvolumes.store import Call, VolumeStore, run_operations
from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode
from knode.runtime.shim.contract import UNOWNED_FOR_ROOT, UNOWNED_XATTR

log = structlog.get_logger('knode.ownership')

RECORD = '.user-ids'
"""The name of the symbolic link that records the kind of user ids. A link needs no free block, and is atomic."""
KINDS = (UserIdMode.RANGE, UserIdMode.SINGLE, UserIdMode.TRACED)


async def settle(config: NodeConfig, env: Env, *, traced: bool = False, unrecorded: UserIdMode | None = None) -> None:
    """Decide `userns.in_use`, and convert the data if that changes. Call it before anything else uses the ids.

    unrecorded: the kind of ids of data that have no record; by default the best available.
    """
    if traced:
        await _settle_traced(config, env, unrecorded)
        return
    best = await env.disk.offload(userns.best_user_id_mode)
    if best is UserIdMode.ROOT:
        await _settle_root(config, env)
    elif best is not None:
        await _settle_user(config, env, best, unrecorded or best)


async def _settle_traced(config: NodeConfig, env: Env, unrecorded: UserIdMode | None) -> None:
    """Record the tracing sandbox. Data of a range keep their record, unless the settings ask for one id."""
    if recorded(config.volume_store) is UserIdMode.RANGE and config.user_ids == 'single':
        best = await env.disk.offload(userns.best_user_id_mode) or UserIdMode.SINGLE
        await _settle_user(config, env, best, unrecorded or best)
    userns.use_tracing()
    if recorded(config.volume_store) is UserIdMode.RANGE:
        userns.keep(UserIdMode.RANGE)
    for directory in (config.volume_store, *_folders(config, env)):
        record_tracing(directory)


def _folders(config: NodeConfig, env: Env) -> list[Path]:
    """The node's own folder, and those of its siblings in which no pod runs."""
    own = config.data_dir.absolute()
    beside = (own.with_name(name) for name in folders_beside(own))
    return [folder for folder in beside if folder == own or not live_pods([folder], env)]


@contextlib.asynccontextmanager
async def _converting(folder: Path, env: Env) -> AsyncIterator[list[Path]]:
    """Yield the trees of a node's folder, and keep its siblings from converting them a second time."""
    with contextlib.ExitStack() as stack:
        if presence.is_dir(folder / ROOT):
            await env.disk.offload(stack.enter_context, filelocks.locked(folder / ROOT, os.O_RDONLY))
        yield [folder / 'pods', folder / ROOT]


def record_tracing(directory: Path) -> None:
    """Record that a volume store or a node's directory has notes, unless it was written with a range."""
    if recorded(directory) in {None, UserIdMode.SINGLE}:
        _record(directory, UserIdMode.TRACED)


async def _settle_root(config: NodeConfig, env: Env) -> None:
    """Give real owners to the data that root has written with the tracing sandbox."""
    mark = UNOWNED_FOR_ROOT if userns.has_all_ids() else UNOWNED_XATTR

    async def convert(directory: Path, trees: Sequence[Path]) -> None:
        if recorded(directory) is UserIdMode.TRACED and await _change(
            *(('mark_unowned', str(tree), mark) for tree in trees)
        ):
            (directory / RECORD).unlink(missing_ok=True)

    await convert(config.volume_store, [config.volume_store])
    for folder in _folders(config, env):
        async with _converting(folder, env) as trees:
            await convert(folder, trees)


async def _settle_user(config: NodeConfig, env: Env, best: UserIdMode, unrecorded: UserIdMode) -> None:
    """Keep an ordinary user's node at one id or at a range, or change between them on request."""
    store = config.volume_store
    node = config.data_dir.absolute()
    wanted = stored = _with_namespaces(recorded(store) or unrecorded)
    if config.user_ids not in {'keep', stored}:
        if UserIdMode(config.user_ids) is UserIdMode.RANGE and best is UserIdMode.SINGLE:
            log.warning('user ids not changed: this user has no range')
        elif live_pods([node, *VolumeStore(store).agents()], env):
            log.warning('user ids not changed: pods are running')
        else:
            wanted = UserIdMode(config.user_ids)
    if not await _convert(store, [store], stored, wanted):
        wanted = stored
    for folder in _folders(config, env):
        async with _converting(folder, env) as trees:
            await _convert(folder, trees, _with_namespaces(recorded(folder) or unrecorded), wanted)
    if (stored, wanted, best) == (
        UserIdMode.RANGE,
        UserIdMode.SINGLE,
        UserIdMode.RANGE,
    ):  # later, nothing might be able to remove them
        await run_operations(('discard', str(config.layer_store / f'layers-{UserIdMode.RANGE}')))
    userns.keep(wanted)


def _with_namespaces(ids: UserIdMode) -> UserIdMode:
    """The kind of user namespace in which data of this kind have the right owners."""
    return UserIdMode.SINGLE if ids is UserIdMode.TRACED else ids


def recorded(directory: Path) -> UserIdMode | None:
    """The kind of ids with which a volume store or a node's directory was written; None for root's real ids."""
    record = directory / RECORD
    text = os.readlink(record) if presence.is_symlink(record) else ''
    return UserIdMode(text) if text in KINDS else None


async def _convert(directory: Path, trees: Sequence[Path], old: UserIdMode, new: UserIdMode) -> bool:
    """Convert the trees and record their new kind in `directory`. Returns whether that has succeeded."""
    if old is not new and userns.best_user_id_mode() is UserIdMode.RANGE:
        operation = 'mark_unowned' if new is UserIdMode.RANGE else 'give_to_root'
        if not await _change(*((operation, str(tree)) for tree in trees)):
            return False
    if recorded(directory) is not new:
        _record(directory, new)
    return True


async def _change(*calls: Call) -> bool:
    """Run operations that change owners, and return whether all have succeeded."""
    errors = [result['error'] for result in await run_operations(*calls) if 'error' in result]
    if errors:
        log.warning('user ids not changed', err=errors[0])
    return not errors


def _record(directory: Path, ids: UserIdMode) -> None:
    try:
        directory.mkdir(0o700, parents=True, exist_ok=True)
        draft = directory / f'{RECORD}-{os.getpid()}'
        draft.symlink_to(ids)
        draft.replace(directory / RECORD)
    except OSError as e:
        log.warning('user ids not recorded', err=str(e))
