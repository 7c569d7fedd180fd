"""The registry's process: its settings, its listeners, and its periodic clean-up."""

import asyncio
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from functools import partial
from pathlib import Path

import structlog
from aiohttp import web

from kcore.bad_setting import BadSetting
from kcore.contracts.registry import FOLDER
from kcore.env import Env
from kcore.ip import IPV6, split_address
from kcore.network.serving import running_app
from kcore.process import Ready
from kcore.settings import Config, Field
from knode.network.netns.owners import socket_of
from kubeling.build.registry.access import LOCALHOST, Guard
from kubeling.build.registry.api import Api
from kubeling.build.registry.storage import Storage
from kubeling.build.registry.sweep import sweep
from kubeling.build.registry.uploads import Uploads

log = structlog.get_logger('kctl.registry')

BLOB_CLEANUP_INTERVAL_S = 600.0
SHUTDOWN_S = 1.0


class RegistryConfig(Config):
    """Serve a registry on localhost, from which the nodes of this machine take images."""

    env_prefix = 'KREGISTRY_'

    port: int = Field(ge=1, le=65535, description='Port on 127.0.0.1 and ::1.')
    image_dir: Path = Field(description="The nodes' --image-dir.")
    name: str = Field('', description='A host name of the registry besides localhost.')
    listen_for_pods: str = Field('', description="A loopback HOST:PORT at which the user's pods may push and pull.")


async def run(config: RegistryConfig, env: Env, ready: Ready) -> None:
    storage = Storage(env, config.image_dir / FOLDER)
    uploads = Uploads(env, storage.files.root / 'uploads')
    for_pods = [split_address(config.listen_for_pods)] if config.listen_for_pods else []
    names = [*config.name.lower().split(), *(host for host, _ in for_pods)]
    async with serving(env, Api(storage, uploads, names), config.port, for_pods):
        log.info('serving', port=config.port)
        ready()
        while True:
            try:
                uploads.expire()
                removed = await sweep(storage)
                if removed:
                    log.info('unused blobs removed', count=removed)
            except OSError as e:
                log.warning('unused blobs not removed', err=str(e))
            await asyncio.sleep(BLOB_CLEANUP_INTERVAL_S)


@asynccontextmanager
async def serving(env: Env, api: Api, port: int, for_pods: Sequence[tuple[str, int]] = ()) -> AsyncIterator[None]:
    """Listen at both addresses of `localhost`: another user who took one of them would get the owner's pushes.

    Raises BadSetting.
    """
    app = web.Application()
    app.router.add_route('*', r'/{path:[\s\S]*}', api.handle)
    async with (
        running_app(app, auto_decompress=False, shutdown_timeout=SHUTDOWN_S) as new_connection,
        AsyncExitStack() as stack,
    ):
        local = [(host, port) for host in (LOCALHOST if _has_ipv6() else LOCALHOST[:1])]
        for address in (*local, *for_pods):
            try:
                stack.enter_context(closing(await env.net.listen(partial(Guard, new_connection), *address)))
            except OSError as e:
                raise BadSetting(f'--port: {e.strerror}') from e
        if not _knows_users(port):
            raise BadSetting('--port: the kernel does not name the users of connections; it lacks CONFIG_INET_DIAG')
        yield


def _has_ipv6() -> bool:
    with suppress(OSError), socket.socket(IPV6.domain) as probe:
        probe.bind((LOCALHOST[1], 0))
        return True
    return False


def _knows_users(port: int) -> bool:
    with suppress(OSError):
        return socket_of((LOCALHOST[0], port), (LOCALHOST[0], 0)) is not None
    return False
