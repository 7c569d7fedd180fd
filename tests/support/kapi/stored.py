"""The objects that each release stored, and a pass that converts them."""

import gzip
from typing import Any

import orjson

from kapi.config import ApiConfig
from kapi.kinds import GOVERNING, KINDS
from kapi.migrations.rewrite import migrated
from kapi.storage.base import Storage
from kcore.features.gates import DEFAULT, Gates
from tests.support.paths import TESTS
from tests.support.releases import COMMITS

FILES = TESTS / 'golden' / 'objects'
STORED = {name: orjson.loads(gzip.decompress((FILES / f'{name}.json.gz').read_bytes())) for name in COMMITS}


async def fill(storage: Storage, release: str) -> None:
    """Add the objects of a release that the storage lacks."""
    present = {item.key for item in (await storage.list('/registry/')).items}
    for key, value in STORED[release].items():
        if key not in present:
            await storage.create(key, value.encode())


async def migrate(storage: Storage, gates: Gates = DEFAULT, **flags: Any) -> Storage:
    """Run the pass of a server with these flags, and return what that server reads."""
    config = ApiConfig(listen='127.0.0.1:0', tls_cert='/unused', tls_key='/unused', client_ca='/unused', **flags)
    return (await migrated(storage, [kind.under(gates) for kind in (*KINDS, *GOVERNING)], config))[0]
