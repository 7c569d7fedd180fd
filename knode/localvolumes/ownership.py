"""Keeps an ordinary user's node at the kind of user ids that its data were written with, and changes it on request.

The owners of files mean something else with one id than with a range. The volume store records the kind for all nodes
that share it, and each node records it for its own pods and its root directory.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import structlog

from kcore.env import Env
from knode.localvolumes.store import perform
from knode.node.config import NodeConfig
from knode.node.linux import host, userns
from knode.node.linux.userns import Ids
from knode.runtime.shim.state import STATE_FILE, latest

log = structlog.get_logger('knode.ownership')

RECORD = '.user-ids'
"""A symbolic link whose text is the kind. It needs no free block, and cannot be torn."""
KINDS = (Ids.RANGE, Ids.SINGLE)


async def settle(config: NodeConfig, env: Env) -> None:
    """Decide `userns.in_use`, and convert the data if that changes. Call it before anything else uses the ids."""
    best = await env.disk.offload(userns.available)
    if best is None or best is Ids.ROOT:
        return
    store = config.volume_store
    node = config.data_dir.absolute()
    layers = config.layer_store
    # Earlier releases left no record, but the layers of each kind in a directory of its own.
    unrecorded = next((kind for kind in KINDS if (layers / f'layers-{kind}').is_dir()), best)
    wanted = stored = recorded(store) or unrecorded
    if config.user_ids not in {'keep', stored}:
        if Ids(config.user_ids) is Ids.RANGE and best is Ids.SINGLE:
            log.warning('user ids not changed: this user has no range')
        elif _runs_pods(node, env):
            log.warning('user ids not changed: pods are running')
        else:
            wanted = Ids(config.user_ids)
    if not await _convert(store, [store], stored, wanted):
        wanted = stored
    await _convert(node, [node / 'pods', node / 'root'], recorded(node) or unrecorded, wanted)
    if (stored, wanted, best) == (Ids.RANGE, Ids.SINGLE, Ids.RANGE):  # later, nothing might be able to remove them
        await perform(('discard', str(layers / f'layers-{Ids.RANGE}')))
    userns.keep(wanted)


def recorded(directory: Path) -> Ids | None:
    """The kind of ids with which a volume store or a node's directory was written, if an ordinary user wrote it."""
    record = directory / RECORD
    return Ids(text) if record.is_symlink() and (text := os.readlink(record)) in KINDS else None


def _runs_pods(node: Path, env: Env) -> bool:
    for file in node.glob(f'pods/*/{STATE_FILE}'):
        try:
            state = latest(env.disk.read(file))
        except ValueError:
            continue
        if host.start_ticks(state['pid']) == state['start_ticks']:
            return True
    return False


async def _convert(directory: Path, trees: Sequence[Path], old: Ids, new: Ids) -> bool:
    """Convert the trees and record their new kind in `directory`. Returns whether that has succeeded."""
    if old is not new and userns.available() is Ids.RANGE:
        operation = 'mark_unowned' if new is Ids.RANGE else 'give_to_root'
        results = await perform(*((operation, str(tree)) for tree in trees))
        errors = [result['error'] for result in results if 'error' in result]
        if errors:
            log.warning('user ids not changed', err=errors[0])
            return False
    if recorded(directory) is not new:
        _record(directory, new)
    return True


def _record(directory: Path, ids: Ids) -> None:
    try:
        directory.mkdir(0o700, parents=True, exist_ok=True)
        draft = directory / f'{RECORD}-{os.getpid()}'
        draft.symlink_to(ids)
        draft.replace(directory / RECORD)
    except OSError as e:
        log.warning('user ids not recorded', err=str(e))
