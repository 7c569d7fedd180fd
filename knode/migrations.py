"""Brings the files that earlier releases left in a node's directories into today's form, at the agent's start.

Each step finds its work in the files themselves, and changes one at a time, atomically. So a start that is killed or
finds the disk full leaves the rest to the next one. `knode.logs.store.migrations` has the log store, which opens later.

Irreversible: a layer without a checksum gets that of its present files, under its lock. Earlier damage stays unseen.
"""

from functools import partial
from pathlib import Path
from typing import Any

import structlog

from kcore import presence
from kcore.env import Env
from kcore.statefile import Damaged, read_state, write_state
from knode.images.layers import operations, unpacker
from knode.images.layers.store import METADATA, LayerStore
from knode.localvolumes.ownership import KINDS
from knode.node.config import NodeConfig
from knode.node.errors import ImageError
from knode.node.keeper import CIDR_FILE
from knode.node.linux import inheritance
from knode.node.linux.userns import UserIdMode

log = structlog.get_logger('knode.migrations')

OWN_DIRECTORIES = ('*', 'pods/*', 'pods/*/*', 'pods/*/containers/*')
"""The directories of a node in which the agent creates what containers see. Volumes and layers lie deeper."""


def drop_inherited(data_dir: Path) -> None:
    """Take from the agent's directories the group and the default ACL that the node's has passed on. Raises OSError.

    Call it before the node's own directory loses them, which marks this step as done.
    """
    if inheritance.passes_on(data_dir):
        for directory in [path for pattern in OWN_DIRECTORIES for path in data_dir.glob(pattern)]:
            if presence.is_dir(directory, follow_symlinks=False):
                inheritance.pass_nothing_on(directory)


def unrecorded_user_ids(config: NodeConfig) -> UserIdMode | None:
    """The kind of ids of data without a record, as 0.2.0 left them. It kept each kind's layers in their own folder."""
    return next((kind for kind in KINDS if presence.is_dir(config.layer_store / f'layers-{kind}')), None)


async def add_checksums(config: NodeConfig, env: Env, ids: UserIdMode | None) -> None:
    """Give a checksum to what releases up to 0.2.0 stored without one. ids: the kind that the node uses, if any."""
    try:
        _checksum_pod_cidr(config.data_dir / CIDR_FILE, env)
        if ids is not None:
            await _checksum_layers(LayerStore(env, config.layer_store, config.name, ids), env, ids)
    except (OSError, ImageError) as e:
        log.warning('old files not converted; the next start tries again', err=str(e))


def _checksum_pod_cidr(path: Path, env: Env) -> None:
    text = env.disk.read(path) if env.disk.exists(path) else b''
    if text[:1].isdigit():
        write_state(env.disk, path, {'cidr': text.decode(errors='replace')})


async def _checksum_layers(store: LayerStore, env: Env, ids: UserIdMode) -> None:
    for name in env.disk.listdir(store.directory):
        directory = store.directory / name
        chain = _unchecked(directory, env).get('chain')
        if chain:
            async with store.lock(chain):
                metadata = _unchecked(directory, env)
                if metadata:  # else another agent was first
                    found = await unpacker.call(ids, partial(operations.check, str(directory)))
                    write_state(env.disk, directory / METADATA, metadata | {'checksum': found})


def _unchecked(directory: Path, env: Env) -> dict[str, Any]:
    """The metadata of a layer without a checksum; empty for any other."""
    try:
        metadata = read_state(env.disk, directory / METADATA)
    except FileNotFoundError, NotADirectoryError, Damaged:  # the store takes such a layer for missing
        return {}
    return {} if 'checksum' in metadata else metadata
