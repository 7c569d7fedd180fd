"""Keeps a node at the kind of user ids that its data were written with, and changes it on request.

The owners of files mean something else with one id than with a range. The volume store records the kind for all nodes
that share it, and each node records it for its own pods and its root directory. The tracing sandbox has one real id,
also for root, and keeps the owners in notes (`noted`).

Irreversible: all owners are changed only while no pod of the store's nodes runs. A damaged state counts as running.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import structlog

from kcore.env import Env
from knode.localvolumes.reclaiming import live_pods
from knode.localvolumes.store import Call, Store, perform
from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.node.linux.userns import Ids
from knode.runtime.shim.contract import UNOWNED, UNOWNED_FOR_ROOT

log = structlog.get_logger('knode.ownership')

RECORD = '.user-ids'
"""The name of the symbolic link that records the kind of user ids. A link needs no free block, and is atomic."""
KINDS = (Ids.RANGE, Ids.SINGLE, Ids.TRACED)


async def settle(config: NodeConfig, env: Env, *, traced: bool = False) -> None:
    """Decide `userns.in_use`, and convert the data if that changes. Call it before anything else uses the ids."""
    if traced:
        await _settle_traced(config, env)
        return
    best = await env.disk.offload(userns.available)
    if best is Ids.ROOT:
        await _settle_root(config)
    elif best is not None:
        await _settle_user(config, env, best)


async def _settle_traced(config: NodeConfig, env: Env) -> None:
    """Record the tracing sandbox. Data of a range keep their record, unless the settings ask for one id."""
    if recorded(config.volume_store) is Ids.RANGE and config.user_ids == 'single':
        best = await env.disk.offload(userns.available)
        await _settle_user(config, env, best or Ids.SINGLE)
    userns.use_tracing()
    if recorded(config.volume_store) is Ids.RANGE:
        userns.keep(Ids.RANGE)
    for directory in (config.volume_store, config.data_dir.absolute()):
        record_tracing(directory)


def record_tracing(directory: Path) -> None:
    """Record that a volume store or a node's directory has notes, unless it was written with a range."""
    if recorded(directory) in {None, Ids.SINGLE}:
        _record(directory, Ids.TRACED)


async def _settle_root(config: NodeConfig) -> None:
    """Give real owners to the data that root has written with the tracing sandbox."""
    node = config.data_dir.absolute()
    mark = UNOWNED_FOR_ROOT if userns.has_all_ids() else UNOWNED
    for directory, trees in ((config.volume_store, [config.volume_store]), (node, [node / 'pods', node / 'root'])):
        if recorded(directory) is Ids.TRACED and await _change(*(('mark_unowned', str(tree), mark) for tree in trees)):
            (directory / RECORD).unlink(missing_ok=True)


async def _settle_user(config: NodeConfig, env: Env, best: Ids) -> None:
    """Keep an ordinary user's node at one id or at a range, or change between them on request."""
    store = config.volume_store
    node = config.data_dir.absolute()
    layers = config.layer_store
    # Earlier releases left no record, but the layers of each kind in a directory of its own.
    unrecorded = next((kind for kind in KINDS if (layers / f'layers-{kind}').is_dir()), best)
    wanted = stored = _with_namespaces(recorded(store) or unrecorded)
    if config.user_ids not in {'keep', stored}:
        if Ids(config.user_ids) is Ids.RANGE and best is Ids.SINGLE:
            log.warning('user ids not changed: this user has no range')
        elif live_pods([node, *Store(store).agents()], env):
            log.warning('user ids not changed: pods are running')
        else:
            wanted = Ids(config.user_ids)
    if not await _convert(store, [store], stored, wanted):
        wanted = stored
    await _convert(node, [node / 'pods', node / 'root'], _with_namespaces(recorded(node) or unrecorded), wanted)
    if (stored, wanted, best) == (Ids.RANGE, Ids.SINGLE, Ids.RANGE):  # later, nothing might be able to remove them
        await perform(('discard', str(layers / f'layers-{Ids.RANGE}')))
    userns.keep(wanted)


def _with_namespaces(ids: Ids) -> Ids:
    """The kind of user namespace in which data of this kind have the right owners."""
    return Ids.SINGLE if ids is Ids.TRACED else ids


def recorded(directory: Path) -> Ids | None:
    """The kind of ids with which a volume store or a node's directory was written; None for root's real ids."""
    record = directory / RECORD
    text = os.readlink(record) if record.is_symlink() else ''
    return Ids(text) if text in KINDS else None


async def _convert(directory: Path, trees: Sequence[Path], old: Ids, new: Ids) -> bool:
    """Convert the trees and record their new kind in `directory`. Returns whether that has succeeded."""
    if old is not new and userns.available() is Ids.RANGE:
        operation = 'mark_unowned' if new is Ids.RANGE else 'give_to_root'
        if not await _change(*((operation, str(tree)) for tree in trees)):
            return False
    if recorded(directory) is not new:
        _record(directory, new)
    return True


async def _change(*calls: Call) -> bool:
    """Run operations that change owners, and return whether all have succeeded."""
    errors = [result['error'] for result in await perform(*calls) if 'error' in result]
    if errors:
        log.warning('user ids not changed', err=errors[0])
    return not errors


def _record(directory: Path, ids: Ids) -> None:
    try:
        directory.mkdir(0o700, parents=True, exist_ok=True)
        draft = directory / f'{RECORD}-{os.getpid()}'
        draft.symlink_to(ids)
        draft.replace(directory / RECORD)
    except OSError as e:
        log.warning('user ids not recorded', err=str(e))
