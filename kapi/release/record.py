"""The stored record of the cluster's Kubernetes release and gates (`ReleaseChoice`). All API servers follow it.

The record is the first thing that a new cluster writes. So a store with objects and without it is older than the
record. It also notes which objects `kapi.migrations` has yet to convert.
"""

import contextlib
from dataclasses import asdict

import orjson

from kapi.config import ApiConfig
from kapi.registry.catalog import key_prefix
from kapi.release.apis import served_kinds
from kapi.storage.base import KeyExists, KeyMissing, Storage, Versioned
from kapi.storage.cache import REGISTRY, RELEASE_PREFIX
from kcore.bad_setting import BadSetting
from kcore.contracts.owners import OWNERS_CORRECTED
from kcore.env import Disk
from kcore.features.choice import INHERITED_RELEASE, ReleaseChoice, RequestedChoice, load, parse, request_file
from kcore.features.gates import minor_of
from kcore.meta.objects import Obj
from kcore.statefile import write_state

KEY = f'{RELEASE_PREFIX}choice'
_UNCONVERTED = 'unconverted'
"""The field with the prefix of the keys that may have an old form. It is empty for none, and absent for all."""


def requested_by(config: ApiConfig) -> RequestedChoice:
    """The Kubernetes release and API settings that an API server's flags request."""
    given = {name: getattr(config, name) for name in {'feature_gates', 'runtime_config'} & config.model_fields_set}
    return RequestedChoice(config.kubernetes_version or None, **given)


def decode(value: bytes) -> ReleaseChoice:
    """Parse the stored record. Raises BadSetting if its Kubernetes release needs a newer Kubeling."""
    choice = parse(ReleaseChoice, orjson.loads(value))
    try:
        minor_of(choice.release)
    except BadSetting:
        raise BadSetting(f'the cluster is at Kubernetes {choice.release}, which needs a newer Kubeling') from None
    return choice


async def read(storage: Storage) -> ReleaseChoice | None:
    """Read the cluster's Kubernetes release and gates; None for an empty store. Raises StorageError, BadSetting."""
    is_used = bool((await storage.list('/registry/namespaces/', limit=1)).items)  # first: the record precedes them
    try:
        return decode((await storage.get(KEY)).value)
    except KeyMissing:
        return INHERITED_RELEASE if is_used else None


async def settle(storage: Storage, config: ApiConfig, disk: Disk) -> ReleaseChoice:
    """Store the release settings that are requested at a server's start, and return the cluster's resulting ones.

    Raises StorageError, BadSetting.
    """
    file = config.release_file
    flags = requested_by(config)
    left = load(disk, request_file(file), RequestedChoice) if file else None
    while (choice := await read(storage)) is None:
        first = load(disk, file, ReleaseChoice) if file else None
        choice = first.after(flags) if first else ReleaseChoice.of(flags)
        served_kinds(choice)
        with contextlib.suppress(KeyExists):
            await storage.create(KEY, _encode(choice, {_UNCONVERTED: '', OWNERS_CORRECTED: True}))
            break
    for requested in filter(None, (left, flags)):
        choice = await change(storage, requested)
    if file and left is not None:
        disk.remove(request_file(file))
    return choice


def note(choice: ReleaseChoice, config: ApiConfig, disk: Disk) -> None:
    """Copy the release settings to `--release-file`, so that `kctl` knows them while the cluster is stopped."""
    if config.release_file and load(disk, config.release_file, ReleaseChoice) != choice:
        with contextlib.suppress(OSError):  # the store decides, so a full disk must not stop the server
            write_state(disk, config.release_file, asdict(choice), sync=False)


async def change(storage: Storage, requested: RequestedChoice) -> ReleaseChoice:
    """Store a requested change of the release settings. Raises StorageError, BadSetting."""

    async def changed(stored: Versioned) -> bytes:
        return _encode(await allowed(storage, decode(stored.value), requested), orjson.loads(stored.value))

    while True:
        with contextlib.suppress(KeyMissing):
            return decode((await storage.update(KEY, changed)).value)
        choice = await allowed(storage, INHERITED_RELEASE, requested)
        if choice == INHERITED_RELEASE:
            return choice
        with contextlib.suppress(KeyExists):
            await storage.create(KEY, _encode(choice, {}))
            return choice


async def allowed(storage: Storage, before: ReleaseChoice, requested: RequestedChoice) -> ReleaseChoice:
    """Check a requested change of the release settings, and return its result. Raises StorageError, BadSetting."""
    after = before.after(requested)
    if after == before:
        return before
    kept = {key_prefix(kind.storage or kind.resource) for kind in served_kinds(after)}
    for r in (kind.storage or kind.resource for kind in served_kinds(before)):
        if key_prefix(r) not in kept and (await storage.list(key_prefix(r), limit=1)).items:
            flag = '--runtime-config' if after.gates == before.gates else '--feature-gates'
            raise BadSetting(f'{flag}: {r.qualified} would no longer be served; delete all of them first')
    return after


async def unconverted(storage: Storage) -> tuple[str, int]:
    """The prefix of the keys that may have an old form, and since which revision. Raises StorageError."""
    with contextlib.suppress(KeyMissing):
        stored = await storage.get(KEY)
        if (prefix := orjson.loads(stored.value).get(_UNCONVERTED)) is not None:
            return prefix, stored.rv
    return REGISTRY, 0


async def note_unconverted(storage: Storage, prefix: str) -> int:
    """Note that only the keys under `prefix` may have an old form, and return the revision. Raises StorageError."""
    return await _note(storage, {_UNCONVERTED: prefix})


async def note_owners(storage: Storage, *, are_corrected: bool) -> None:
    """Note whether all misnamed owner references have been corrected. Raises StorageError."""
    await _note(storage, {OWNERS_CORRECTED: are_corrected})


async def _note(storage: Storage, fields: Obj) -> int:
    async def noted(stored: Versioned) -> bytes:
        return orjson.dumps(orjson.loads(stored.value) | fields)

    with contextlib.suppress(KeyExists):
        await storage.create(KEY, _encode(INHERITED_RELEASE, {}))
    return (await storage.update(KEY, noted)).rv


def _encode(choice: ReleaseChoice, others: Obj) -> bytes:
    return orjson.dumps({'metadata': {'name': 'choice'}, **others, **asdict(choice)})
