"""The credentials that `docker login` stored for the agent's user, in config.json or in a credential helper.

Only this file can name a helper. A pull secret never starts a program.
Source: docker/cli cli/config/credentials/native_store.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from pathlib import Path

import orjson
import structlog

from kcore.env import Env
from knode.images.children import run
from knode.images.reference import DOCKER_HUB
from knode.images.registry.keyring import Keyring, Login, of_config
from knode.images.registry.manifests import decode, section
from knode.node.errors import ImageError

log = structlog.get_logger('knode.images')

HELPER_TIMEOUT_S = 20.0
HUB_SERVER = 'https://index.docker.io/v1/'
NOT_FOUND = 'credentials not found in native keychain'


async def docker_logins(env: Env, directory: Path, hosts: Iterable[str]) -> Keyring:
    """Docker's stored logins for these hosts.

    A broken file or helper is logged and skipped: public images need none.
    """
    try:
        config = decode(env.disk.read(directory / 'config.json'), 'file')
    except FileNotFoundError:
        return Keyring()
    except (OSError, ImageError) as e:
        log.warning('docker configuration ignored', directory=str(directory), err=str(e))
        return Keyring()
    entries, helpers = [], section(config, 'credHelpers')
    for host in hosts:
        server = HUB_SERVER if host == DOCKER_HUB else host
        helper = helpers.get(server, helpers.get(host, config.get('credsStore')))
        if helper and (login := await _ask(env, f'docker-credential-{helper}', server)):
            entries.append((host, login))
    return Keyring(tuple(entries)) + of_config(config.get('auths'))


async def _ask(env: Env, program: str, server: str) -> Login | None:
    try:
        async with asyncio.timeout(HELPER_TIMEOUT_S):
            done = await run(env, [program, 'get'], stdin=server.encode())
        if not done.code:
            answer = orjson.loads(done.stdout)
            return Login(str(answer['Username']), str(answer['Secret'])) if answer['Secret'] else None
        if NOT_FOUND in done.stdout:
            return None
        problem = done.failure
    except TimeoutError:
        problem = f'no answer within {HELPER_TIMEOUT_S:g} s'
    except OSError as e:
        problem = str(e)
    except (ValueError, KeyError, TypeError):
        problem = 'its output is not a JSON object with Username and Secret'
    log.warning('credential helper failed', program=program, server=server, err=problem)
    return None
