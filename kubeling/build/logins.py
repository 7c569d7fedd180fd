"""Stores logins where Docker does: in its config.json, or with the credential helper that this file names.

Source: Docker's manual of `docker login`.
"""

import asyncio
import base64
import json
import re
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kcore.meta.objects import Obj
from knode.images.door.registry_settings import Login, dockerconfig, run_helper
from knode.images.reference import DOCKER_HUB
from knode.images.registry.manifests import object_at
from kubeling.build.errors import BuildError


def host_of(server: str) -> str:
    """The host of a registry as in image names. server: a host or a URL; empty for Docker Hub."""
    host = re.sub(r'^https?://', '', server).partition('/')[0]
    return DOCKER_HUB if host in {'', 'index.docker.io', *dockerconfig.HUB_NAMES} else host


def store(env: Env, host: str, login: Login) -> Path | None:
    """Store a login. Returns the file if it now has the password. Raises BuildError, ImageError, OSError."""
    file, config = _read(env)
    server = dockerconfig.server_of(host)
    helper = dockerconfig.helper_of(config, host)
    entry = {}
    if helper:
        question = {'ServerURL': server, 'Username': login.username, 'Secret': login.password}
        _call(env, [helper, 'store'], json.dumps(question))
    else:
        entry['auth'] = base64.b64encode(f'{login.username}:{login.password}'.encode()).decode()
    _write(env, file, config | {'auths': _others(config, host) | {server: entry}})
    return None if helper else file


def erase(env: Env, host: str) -> None:
    """Remove a login, if there is one. Raises BuildError, ImageError, OSError."""
    file, config = _read(env)
    helper = dockerconfig.helper_of(config, host)
    if helper:
        _call(env, [helper, 'erase'], dockerconfig.server_of(host))
    if _others(config, host) != object_at(config, 'auths'):
        _write(env, file, config | {'auths': _others(config, host)})


def _others(config: Obj, host: str) -> Obj:
    return {server: entry for server, entry in object_at(config, 'auths').items() if host_of(server) != host}


def _read(env: Env) -> tuple[Path, Obj]:
    file = (dockerconfig.user_directory() / 'config.json').resolve()
    return file, dockerconfig.read_config(env, file, f'file {file}') if presence.exists(file) else {}


def _write(env: Env, file: Path, config: Obj) -> None:
    env.disk.mkdir(file.parent)
    env.disk.replace(file, json.dumps(config, indent='\t').encode())


def _call(env: Env, command: list[str], question: str) -> None:
    done = asyncio.run(run_helper(env, command, stdin=question.encode()))
    if done.code and dockerconfig.NOT_FOUND not in done.stdout:
        raise BuildError(f'`{" ".join(command)}` failed: {done.failure}')
