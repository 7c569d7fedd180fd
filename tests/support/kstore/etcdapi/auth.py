"""Requests and permissions of etcd's auth API."""

from typing import Any

from kcore.etcd.client import Client

READ, WRITE, BOTH = range(3)


def perm(role: str, kind: int, key: bytes, end: bytes = b'') -> dict[str, Any]:
    return {'name': role, 'perm': {'permType': kind, 'key': key, 'range_end': end}}


STREAMS = {'Watch': 'Watch/Watch', 'KeepAlive': 'Lease/LeaseKeepAlive', 'Snapshot': 'Maintenance/Snapshot'}


async def ask(client: Client, method: str, fields: dict[str, Any]) -> Any:
    if method not in STREAMS:
        return await client.call(method if '/' in method else f'Auth/{method}', **fields)
    stream = client.stream(STREAMS[method])
    stream.send(**({'create_request': fields} if method == 'Watch' else fields))
    try:
        return await stream.read()
    finally:
        stream.cancel()
