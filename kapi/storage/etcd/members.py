"""The status of each etcd member, for `/debug/store` and `kctl store status`."""

import asyncio
from dataclasses import replace
from typing import Any
from urllib.parse import SplitResult

from kapi.storage.base import StorageError
from kapi.storage.etcd import messages
from kapi.storage.etcd.client import ATTEMPT_S, Client, EtcdDenied
from kapi.storage.etcd.settings import parse
from kcore.env import Env
from kcore.ip import join_address


class EtcdMembers:
    """Asks each member in the URL for its own status."""

    def __init__(self, url: SplitResult, env: Env) -> None:
        settings = replace(parse(url), deadline_s=ATTEMPT_S)
        self._clients = {
            join_address(host, port): Client(replace(settings, endpoints=((host, port),)), env)
            for host, port in settings.endpoints
        }

    async def reports(self) -> list[dict[str, Any]]:
        return await asyncio.gather(*map(_report, self._clients, self._clients.values(), strict=False))

    async def aclose(self) -> None:
        for client in self._clients.values():
            client.close()


async def _report(address: str, client: Client) -> dict[str, Any]:
    try:
        return {'address': address, **messages.status_reply(await client.call(messages.STATUS, b''))}
    except EtcdDenied:
        return {'address': address, 'error': 'etcd does not show its status to this user', 'denied': True}
    except StorageError as e:
        return {'address': address, 'error': str(e)}
