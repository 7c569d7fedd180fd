"""The credentials that `docker login` and `podman login` stored for the user, in a file or in a credential helper.

Only these files can name a helper. A pull secret never starts a program.
Source: docker/cli cli/config/credentials/native_store.go; containers-auth.json(5).
"""

import asyncio
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import orjson
import structlog

from kcore import textfile
from kcore.env import Env
from kcore.meta.objects import Obj
from knode.images.children import run
from knode.images.reference import DOCKER_HUB
from knode.images.registry.certificates import config_home
from knode.images.registry.hosts import HUB_ADDRESS
from knode.images.registry.keyring import HUB_KEY, Keyring, Login, of_config
from knode.images.registry.manifests import decode_document, folded_keys, object_at
from knode.node.errors import ImageError

log = structlog.get_logger('knode.images')

HELPER_TIMEOUT_S = 20.0
"""The time that a credential helper may take. After it, the pull goes on without that login."""
HUB_SERVER = 'https://index.docker.io/v1/'
HUB_NAMES = (DOCKER_HUB, HUB_ADDRESS)
"""Other names of Docker Hub, which are stored as HUB_KEY so that they do not hide the pods' logins for it."""
VARIABLE = 'DOCKER_AUTH_CONFIG'
"""It holds the `auths` of a config.json, and Docker's client prefers it. Source: docker/cli, pull request 6008."""
NOT_FOUND = 'credentials not found in native keychain'


def user_directory() -> Path:
    """The directory of the user's config.json."""
    return Path(os.environ.get('DOCKER_CONFIG') or os.path.expanduser('~/.docker'))


def server_of(host: str) -> str:
    """The key under which Docker stores the login of a registry."""
    return HUB_SERVER if host == DOCKER_HUB else host


def helper_of(config: Obj, host: str) -> str:
    """The program that keeps the login of a registry; empty if the file itself does."""
    config = folded_keys(config)
    helpers = object_at(config, 'credhelpers')
    name = helpers.get(server_of(host), helpers.get(host, config.get('credsstore')))
    return f'docker-credential-{name}' if name else ''


async def docker_logins(env: Env, directory: Path | None, hosts: Sequence[str], first: Path | None = None) -> Keyring:
    """The stored logins for these hosts: Docker's, in its variable and in `directory`, then those of Podman.

    first: a further file, whose logins come before these. Without `directory` there are no others.
    A broken file or helper is skipped, since public images need none. The keyring and the log name it.
    """
    sources = [(str(first), await _of_file(env, first, hosts))] if first else []
    if directory is not None:
        of_docker = directory / 'config.json'
        sources.append((VARIABLE, _for_whole_hosts(_of_variable())))
        sources.append((str(of_docker), _for_whole_hosts(await _of_file(env, of_docker, hosts))))
        sources += [(str(file), await _of_file(env, file, hosts)) for file in _podman_files()]
    entries = []
    skipped: tuple[str, ...] = ()
    for source, found in sources:
        skipped += found.skipped
        for key, login in found.entries:
            entries += [(each, replace(login, file=source)) for each in _keys_for(key)]
    for why in skipped:
        log.warning('login not used', err=why)
    return Keyring(tuple(entries), skipped)


def _of_variable() -> Keyring:
    try:
        config = decode_document(os.fsencode(os.environ.get(VARIABLE) or '{}'), 'variable')
    except ImageError as e:
        return Keyring(skipped=(f'{VARIABLE} is skipped: {e}',))
    return of_config(folded_keys(config).get('auths'), VARIABLE)


def _for_whole_hosts(keyring: Keyring) -> Keyring:
    """Docker's client takes a login for all images of its host, whatever path its key has."""
    widened = ((key.partition('/')[0], login) for key, login in keyring.entries if '/' in key)
    return keyring + Keyring(tuple(widened))


def _keys_for(key: str) -> tuple[str, ...]:
    """A login for Docker Hub's own address also serves the images whose names begin with that address."""
    if key not in HUB_NAMES:
        return (key,)
    return (HUB_KEY, key) if key == HUB_ADDRESS else (HUB_KEY,)


def _podman_files() -> list[Path]:
    named = os.environ.get('REGISTRY_AUTH_FILE')
    if named:
        return [Path(named)]
    runtime = os.environ.get('XDG_RUNTIME_DIR')
    primary = Path(runtime, 'containers') if runtime else Path(f'/run/containers/{os.getuid()}')
    files = [primary / 'auth.json', config_home() / 'containers' / 'auth.json']
    return [file for file in files if os.path.exists(file)]  # the folders may be another user's


def read_config(env: Env, file: Path, what: str = 'file') -> Obj:
    """Read a config.json or an auth.json, which may be empty. Raises ImageError, OSError."""
    try:
        text = textfile.decode(env.disk.read(file), f'the {what}')
    except textfile.NotUtf8 as e:
        raise ImageError(str(e)) from None
    return decode_document(text.strip().encode() or b'{}', what)


async def _of_file(env: Env, file: Path, hosts: Sequence[str]) -> Keyring:
    try:
        config = read_config(env, file)
    except FileNotFoundError:
        return Keyring()
    except (OSError, ImageError) as e:
        return Keyring(skipped=(f'{file} is skipped: {getattr(e, "strerror", None) or e}',))
    keyring = Keyring()
    for host in hosts:
        helper = helper_of(config, host)
        if helper:
            keyring += await _of_helper(env, helper, host, file)
    return keyring + of_config(folded_keys(config).get('auths'), str(file))


async def _of_helper(env: Env, program: str, host: str, file: Path) -> Keyring:
    try:
        async with asyncio.timeout(HELPER_TIMEOUT_S):
            done = await run(env, [program, 'get'], stdin=server_of(host).encode())
        if not done.code:
            answer = folded_keys(orjson.loads(done.stdout))
            login = Login(str(answer['username']), str(answer['secret']))
            return Keyring(((host, login),) if answer['secret'] else ())
        if NOT_FOUND in done.stdout:
            return Keyring()
        problem = done.failure
    except TimeoutError:
        problem = f'no answer within {HELPER_TIMEOUT_S:g} s'
    except OSError as e:
        problem = str(e)
    except ValueError, KeyError, AttributeError:
        problem = 'its output is not a JSON object with Username and Secret'
    return Keyring(skipped=(f'the credential helper {program} of {file} failed for {host}: {problem}',))
