"""Chooses the sandbox of a node or a build: namespaces where they can run images, and otherwise tracing."""

from __future__ import annotations

import functools
import os
import subprocess
import sys
from enum import StrEnum
from pathlib import Path
from typing import Literal, NamedTuple

from kcore.tasks import BadSetting
from knode.node.linux import userns

NO_NAMESPACE = 'no user namespace'
"""The end of the reason why a user without user namespaces runs no images in namespaces."""
NO_OVERLAY = 'overlayfs does not work'
"""The beginning of the reason why a file system cannot hold images for namespaces."""
TRIAL = Path(__file__).parent / 'shim' / 'trial.py'

SandboxSetting = Literal['auto', 'namespaces', 'tracing']


class SandboxKind(StrEnum):
    """The two ways in which a container gets its own files, users and network."""

    NAMESPACES = 'namespaces'
    TRACING = 'tracing'


class Choice(NamedTuple):
    """The chosen sandbox, and the reason against namespaces."""

    kind: SandboxKind
    refusal: str = ''
    """Why `auto` found namespaces unfit; empty if they are fit, or were not tried."""


@functools.cache
def choose(setting: SandboxSetting, directory: Path | None) -> Choice:
    """The sandbox for this setting on this machine. Blocks. Raises BadSetting if tracing is demanded and refused.

    directory:  the store of images, which is created if missing; None if only stand-ins will run.
    """
    if setting == 'namespaces':
        return Choice(SandboxKind.NAMESPACES)
    if setting == 'tracing':
        refusal = _try('tracing')
        if refusal:
            raise BadSetting(f'--sandbox tracing needs ptrace and seccomp, which this machine refuses: {refusal}')
        return Choice(SandboxKind.TRACING)
    refusal = namespace_refusal(directory)
    if refusal and not _try('tracing'):
        return Choice(SandboxKind.TRACING, refusal)
    return Choice(SandboxKind.NAMESPACES, refusal)


def choose_for_node(setting: SandboxSetting, directory: Path | None, machine_programs: str) -> Choice:
    """The sandbox of a node. One that keeps pods from its machine traces only on demand. See `choose`."""
    return choose('namespaces' if setting == 'auto' and machine_programs == 'refuse' else setting, directory)


def namespace_refusal(directory: Path | None) -> str:
    ids = userns.available()
    if ids is None:
        return f'the kernel gives user {os.geteuid()} {NO_NAMESPACE}'
    part, _, why = _try('namespaces', ids, str(directory.absolute()) if directory else '').partition('\n')
    return f'{NO_OVERLAY} in {directory}: {why}' if part == 'overlay' else why


def _try(*arguments: str) -> str:
    """Run the trial of a sandbox in a new process, and return its output. Raises CalledProcessError."""
    argv = [sys.executable, '-I', '-SB' if sys.dont_write_bytecode else '-S', str(TRIAL), *arguments]
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True).stdout  # noqa: S603 — our own program
