"""The credentials that `docker login` and `podman login` stored for the user, in a file or in a credential helper.

Only these files can name a helper. A pull secret never starts a program.
Source: docker/cli cli/config/credentials/native_store.go; containers-auth.json(5).
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import orjson
import structlog

from kcore.env import Env
from kcore.meta.objects import Obj
from knode.images.children import run
from knode.images.reference import DOCKER_HUB
from knode.images.registry.certificates import config_home
from knode.images.registry.hosts import HUB_ADDRESS
from knode.images.registry.keyring import HUB_KEY, Keyring, Login, of_config
from knode.images.registry.manifests import decode, section
from knode.node.errors import ImageError

log = structlog.get_logger('knode.images')

HELPER_TIMEOUT_S = 20.0
"""The time that a credential helper may take. After it, the pull goes on without that login."""
HUB_SERVER = 'https://index.docker.io/v1/'
HUB_NAMES = (DOCKER_HUB, HUB_ADDRESS)
"""Other names of Docker Hub, which are stored as HUB_KEY so that they do not hide the pods' logins for it."""
NOT_FOUND = 'credentials not found in native keychain'


def user_directory() -> Path:
    """The directory of the user's config.json."""
    return Path(os.environ.get('DOCKER_CONFIG') or os.path.expanduser('~/.docker'))


def server_of(host: str) -> str:
    """The key under which Docker stores the login of a registry."""
    return HUB_SERVER if host == DOCKER_HUB else host


def helper_of(config: Obj, host: str) -> str:
    """The program that keeps the login of a registry; empty if the file itself does."""
    helpers = section(config, 'credHelpers')
    name = helpers.get(server_of(host), helpers.get(host, config.get('credsStore')))
    return f'docker-credential-{name}' if name else ''


async def docker_logins(env: Env, directory: Path, hosts: Sequence[str], first: Path | None = None) -> Keyring:
    """The stored logins for these hosts: those of Docker, whose files are in `directory`, then those of Podman.

    first: a further file, whose logins come before these.
    A broken file or helper is logged and skipped: public images need none.
    """
    entries = []
    for file in filter(None, (first, directory / 'config.json', *_podman_files())):
        for key, login in (await _of_file(env, file, hosts)).entries:
            entries.append((HUB_KEY if key in HUB_NAMES else key, replace(login, file=str(file))))
    return Keyring(tuple(entries))


def _podman_files() -> list[Path]:
    named = os.environ.get('REGISTRY_AUTH_FILE')
    if named:
        return [Path(named)]
    runtime = os.environ.get('XDG_RUNTIME_DIR')
    primary = Path(runtime, 'containers') if runtime else Path(f'/run/containers/{os.getuid()}')
    files = [primary / 'auth.json', config_home() / 'containers' / 'auth.json']
    return [file for file in files if os.path.exists(file)]  # the folders may be another user's


async def _of_file(env: Env, file: Path, hosts: Sequence[str]) -> Keyring:
    try:
        config = decode(env.disk.read(file), 'file')
    except FileNotFoundError:
        return Keyring()
    except (OSError, ImageError) as e:
        log.warning('docker configuration ignored', file=str(file), err=str(e))
        return Keyring()
    entries = []
    for host in hosts:
        helper = helper_of(config, host)
        login = await _ask(env, helper, server_of(host)) if helper else None
        if login:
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
