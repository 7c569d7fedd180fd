"""Chooses the sandbox of a node or a build: namespaces where they can run images, and otherwise tracing."""

import functools
import json
import os
import subprocess
import sys
from dataclasses import asdict
from enum import StrEnum
from pathlib import Path
from typing import Literal, NamedTuple

from kcore.bad_setting import BadSetting
from knode.node.linux import userns
from knode.runtime import requests
from knode.runtime.driver import ContainerSpec, ImageRoot, Mount, SandboxSpec
from knode.runtime.shim.contract import TRIAL_COMMAND
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause

TRIAL = Path(__file__).parent / 'shim' / 'trial.py'
TRIAL_DIRECTORY = '/etc'
"""The directory that the trial covers with its own files, unseen by others. It always exists, and holds no Python."""

SandboxSetting = Literal['auto', 'namespaces', 'tracing']


class SandboxKind(StrEnum):
    """The two ways in which a container gets its own files, users and network."""

    NAMESPACES = 'namespaces'
    TRACING = 'tracing'


class SandboxChoice(NamedTuple):
    """The chosen sandbox, and the reason against namespaces."""

    kind: SandboxKind
    refusal: ImageRefusal | None = None
    """Why `auto` found namespaces unfit; None if they are fit, or were not tried."""


@functools.cache
def choose_sandbox(setting: SandboxSetting, directory: Path | None) -> SandboxChoice:
    """The sandbox for this setting on this machine. Blocks. Raises BadSetting if tracing is demanded and refused.

    directory:  the store of images, which is created if missing; None to try no image.
    """
    if setting == 'namespaces':
        return SandboxChoice(SandboxKind.NAMESPACES)
    if setting == 'tracing':
        why = _try('tracing')
        if why:
            raise BadSetting(f'--sandbox tracing needs ptrace and seccomp, which this machine refuses: {why}')
        return SandboxChoice(SandboxKind.TRACING)
    refusal = namespace_refusal(directory)
    if refusal and not _try('tracing'):
        return SandboxChoice(SandboxKind.TRACING, refusal)
    return SandboxChoice(SandboxKind.NAMESPACES, refusal)


def namespace_refusal(directory: Path | None) -> ImageRefusal | None:
    """Why no pod would start in namespaces; None if one does. See `choose_sandbox`."""
    ids = userns.best_user_id_mode()
    if ids is None:
        return ImageRefusal(RefusalCause.NO_USER_NAMESPACE, str(os.geteuid()))
    store = str(directory.absolute()) if directory else ''
    answer = _try('namespaces-cause', ids, store, *_trial_requests(ids, with_image=bool(store)))
    cause, _, detail = answer.partition('\n')
    return ImageRefusal(RefusalCause[cause], detail) if cause else None


def _trial_requests(ids: userns.UserIdMode, *, with_image: bool) -> tuple[str, str]:
    """The requests for an ordinary pod and its container, in JSON. Its volume is like that of an account's token."""
    volume = f'{TRIAL_DIRECTORY}/volume'
    sandbox = SandboxSpec('trial', 'default', 'trial', TRIAL_DIRECTORY, memory={volume: 0}, hostname='trial')
    image = ImageRoot([f'{TRIAL_DIRECTORY}/layer'], f'{TRIAL_DIRECTORY}/upper', f'{TRIAL_DIRECTORY}/work')
    spec = ContainerSpec(
        id='trial',
        name='trial',
        attempt=0,
        argv=[TRIAL_COMMAND],
        env={},
        cwd='/',
        log='',
        root=image if with_image else None,
        capabilities=(),
        mounts=[Mount(volume, volume, read_only=True)],
        staging=f'{TRIAL_DIRECTORY}/staging',
    )
    pod = requests.for_pod(sandbox, ids, own_pids=True, own_network=False)
    container = spec.to_json() | requests.for_user(spec, ids)
    return json.dumps(pod), json.dumps(container, default=asdict)


def _try(*arguments: str) -> str:
    """Run the trial of a sandbox in a new process, and return its output. Raises CalledProcessError."""
    argv = [sys.executable, '-I', '-SB' if sys.dont_write_bytecode else '-S', str(TRIAL), *arguments]
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True).stdout  # noqa: S603 — our own program
