"""Chooses the sandbox of a build, by trying a RUN in it."""

import os
from pathlib import Path

from knode.node.linux import host, kernel
from knode.node.linux.userns import UserIdMode
from knode.runtime.door.commands import TRIAL_COMMAND, ImageRefusal, RefusalCause
from kubeling.build import running
from kubeling.build.cache import BuildCache, key_of
from kubeling.build.errors import BuildError
from kubeling.build.forks import isolated
from kubeling.build.forms import OverlayForm, PlainForm
from kubeling.build.hints import IDS_VARIABLE
from kubeling.build.layers import Stack
from kubeling.build.runners import NamespaceRunner, OneIdRunner, TracingRunner
from kubeling.build.sandbox import BuildSandbox, available_ids
from kubeling.build.steps import Run


def choose(cache: BuildCache) -> BuildSandbox:
    """The sandbox that the environment names, or else the strongest that works in this cache. Raises BuildError."""
    wanted = os.environ.get(IDS_VARIABLE)
    refusal = f'{IDS_VARIABLE} is {wanted}' if wanted == UserIdMode.TRACED else _namespace_refusal(cache)
    possible = (
        [UserIdMode.TRACED] if refusal else list(dict.fromkeys((available_ids(), UserIdMode.SINGLE, UserIdMode.TRACED)))
    )
    if wanted and wanted not in possible:
        reason = f': {refusal}' if refusal else ''
        raise BuildError(f'{IDS_VARIABLE} must be {" or ".join(possible)} on this machine{reason}')
    ids = UserIdMode(wanted or possible[0])
    if ids is UserIdMode.TRACED:
        return BuildSandbox(ids, PlainForm(), TracingRunner(cache.env.disk, refusal))
    return _in_namespaces(ids)


def _in_namespaces(ids: UserIdMode) -> BuildSandbox:
    if ids is UserIdMode.SINGLE:
        return BuildSandbox(ids, PlainForm(), OneIdRunner())
    return BuildSandbox(ids, OverlayForm(ids), NamespaceRunner())


def _namespace_refusal(cache: BuildCache) -> str:
    """Why namespaces cannot run images from the cache; empty if they can. The cache remembers a success."""
    ids = available_ids()
    key = key_of('RUN starts in namespaces', ids, os.uname(), cache.root.stat().st_dev, _restrictions())
    if cache.recall(key):
        return ''
    from knode.runtime.choice import namespace_refusal  # noqa: PLC0415 — most builds find the record

    draft = cache.draft()
    refusal = str(namespace_refusal(draft) or '').replace(str(draft), str(cache.root.parent))
    # A RUN needs more than a pod, which can do without a /proc of its own.
    refusal = refusal or _run_refusal(_in_namespaces(ids), draft)
    if not refusal:
        cache.record(key, {'works': True})
    return refusal


def _restrictions() -> list[str]:
    """What tells containers with different options apart, since they may share a cache."""
    status = os.fsdecode(host.read_file('/proc/self/status')).splitlines()
    mount_points = [line.split(' ')[1] for line in os.fsdecode(host.read_file('/proc/self/mounts')).split('\n') if line]
    masked = [path for path in mount_points if path.startswith('/proc/')]
    return [*(line for line in status if line.startswith(('Seccomp', 'CapBnd'))), *masked]


def _run_refusal(sandbox: BuildSandbox, draft: Path) -> str:
    """Why a RUN does not get as far as the search for its command; empty if it does."""
    try:
        sandbox.runner.prepare(warn=lambda _: None)
    except BuildError:  # ptrace is refused, so tracing is no way out. The build's first RUN reports that.
        return ''
    step = Run((TRIAL_COMMAND,), env={}, user='', cwd='/')
    directory = draft / 'trial'
    directory.mkdir()  # a full disk fails the build here, and is not taken for a fault of the sandbox

    def run() -> None:
        kernel.mount('tmpfs', str(directory), 'tmpfs')
        running.run(sandbox, step, Stack([]), directory, prepared=[], around=running.Surroundings())

    try:
        isolated(sandbox.ids, run)
    except BuildError as e:
        if TRIAL_COMMAND not in str(e):
            return str(ImageRefusal(RefusalCause.NO_POD, str(e)))
    return ''
