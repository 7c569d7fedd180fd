"""Data that fitted another store's quota may exceed ours. Its owner is told, and keeps the history."""

import asyncio
import json
import re
from pathlib import Path

import pytest

from kcore.network.grpc.status import GrpcError
from kstore.ops.cli import main
from tests.support.kstore.etcdapi.simulated import simulated


@simulated(quota_mb=0, compact_age_s=0, compact_count=0)
async def test_a_store_that_starts_above_its_quota_keeps_its_history(store):
    etcd = await store.etcd()
    for _ in range(3):
        await etcd.call('KV/Put', key=b'a', value=bytes(500_000))
    await asyncio.sleep(2)
    await store.kill(store.machines[0])
    store.options['quota_mb'] = 1
    await store.boot()
    await asyncio.sleep(35)
    etcd = await store.etcd()
    assert (await etcd.call('KV/Range', key=b'a', revision=2)).count == 1
    with pytest.raises(GrpcError, match='database space exceeded'):
        await etcd.call('KV/Put', key=b'b')
    await etcd.call('KV/Compact', revision=4, physical=True)
    await asyncio.sleep(2)
    await etcd.call('KV/Put', key=b'b')


@simulated(quota_mb=0, compact_age_s=300)
async def test_deleting_keys_frees_space_after_a_start_above_the_quota_if_the_history_is_brief(store):
    etcd = await store.etcd()
    for key in (b'a', b'b', b'c'):
        await etcd.call('KV/Put', key=key, value=bytes(500_000))
    await asyncio.sleep(2)
    await store.kill(store.machines[0])
    store.options['quota_mb'] = 1
    await store.boot()
    etcd = await store.etcd()
    with pytest.raises(GrpcError, match='database space exceeded'):
        await etcd.call('KV/Put', key=b'd')
    await etcd.call('KV/DeleteRange', key=b'a', range_end=b'c')
    await asyncio.sleep(20)
    await etcd.call('KV/Put', key=b'd')


@simulated()
async def save_as_etcd(store, path: Path) -> None:
    etcd = await store.etcd()
    for first in range(0, 1000, 100):
        puts = [{'key': b'%d' % n, 'value': bytes(1000)} for n in range(first, first + 100)]
        await etcd.call('KV/Txn', success=[{'request_put': put} for put in puts])
    chunks = etcd.stream('Maintenance/Snapshot')
    chunks.send()
    data = b''.join([chunk.blob async for chunk in chunks])
    path.write_bytes(data)


def test_restore_names_the_quota_that_the_state_needs(tmp_path: Path, capsys, monkeypatch):
    monkeypatch.setattr('kcore.log.setup', lambda *_, **__: None)  # later tests would log to this one's closed stream
    snapshot = tmp_path / 'snapshot'
    save_as_etcd(path=snapshot)
    capsys.readouterr()
    assert main(['snapshot', 'restore', str(snapshot), '--data-dir', str(tmp_path / 'data'), '--json']) == 0
    out, err = capsys.readouterr()
    advice = re.search(r'--quota-backend-bytes (\d+)', err)
    assert advice, err
    assert snapshot.stat().st_size < json.loads(out)['used_bytes'] < int(advice[1])
