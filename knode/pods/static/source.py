"""The directory of static pod manifests: read at each change of a file, and every 20 seconds in case one was missed.

Files whose names begin with a dot are left alone, as are directories. A file that cannot be read right now (an editor
is writing it) keeps the pod it last described. If this agent has never read it, the result is incomplete.
Source: pkg/kubelet/config/file_linux.go.
"""

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NoReturn

import structlog

from kclient.release import Release
from kcore import presence
from kcore.env import Env
from kcore.env.disk import FileTooLarge
from kcore.meta.objects import Obj
from knode.node.linux.inotify import DirectoryWatch
from knode.pods.static.manifest import MANIFEST_BYTES_MAX, ManifestError, check_references, static_pod

log = structlog.get_logger('knode.static')

RESCAN_S = 20.0


class StaticSource:
    """Reads the static pods from their directory, and reports each change."""

    def __init__(
        self,
        env: Env,
        path: Path,
        node: str,
        changed: Callable[[Sequence[Obj], bool], None],
        warn: Callable[[str, str], None],
        *,
        release: Release | None = None,
    ) -> None:
        """changed:  gets all pods of the directory, at the start and after each change, and whether they are complete.
        warn:     emits an event of the node, given its reason and message.
        """
        self._env = env
        self._path = path
        self._node = node
        self._changed = changed
        self._warn = warn
        self._release = release or Release()
        self._pods: dict[str, Obj] = {}
        """The pods, by the name of their manifest file."""
        self._errors: dict[str, str] = {}
        """Why files are ignored, by file name."""
        self._published: tuple[list[str], bool] | None = None

    async def run(self) -> NoReturn:
        """Watch the directory until cancelled. Raises OSError if it does not exist."""
        with DirectoryWatch(self._path) as watch:
            while True:
                watch.changed.clear()
                self._pods, errors, is_complete = await self._env.disk.offload(self._scan)
                self._report(errors | self._publish(is_complete))
                try:
                    async with asyncio.timeout(RESCAN_S):
                        await watch.changed.wait()
                except TimeoutError:
                    continue

    def _publish(self, is_complete: bool) -> dict[str, str]:
        """Pass the pods on if they have changed. Returns the errors of the files whose pods may not run."""
        by_name: dict[tuple[str, str], Obj] = {}
        errors = {}
        for file, pod in sorted(self._pods.items()):
            if self._release.gates.is_enabled('PreventStaticPodAPIReferences'):
                try:
                    check_references(pod)
                except ManifestError as e:
                    errors[file] = str(e)
                    continue
            key = (pod['metadata']['namespace'], pod['metadata']['name'])
            if by_name.setdefault(key, pod) is not pod:
                errors[file] = f'another file describes a pod named {key[1]} in {key[0]} too'
        uids = sorted(p['metadata']['uid'] for p in by_name.values())
        if (uids, is_complete) != self._published:
            log.info('static pods', path=str(self._path), pods=len(uids))
            self._published = uids, is_complete
            self._changed(list(by_name.values()), is_complete)
        return errors

    def _scan(self) -> tuple[dict[str, Obj], dict[str, str], bool]:
        """Pods and errors by file name, and whether the content of every file is known."""
        is_complete = True
        found = dict[str, Obj]()
        errors = dict[str, str]()
        for name in self._env.disk.listdir(self._path):
            before = self._pods.get(name)
            try:
                if name.startswith('.') or not presence.is_file(self._path / name):
                    continue
                data = self._env.disk.read(self._path / name, MANIFEST_BYTES_MAX)
                if not data and before is None:  # just created
                    continue
                pod = static_pod(data, str(self._path / name), self._node, self._env.clock.wall())
            except FileNotFoundError:
                continue
            except (OSError, ManifestError) as e:
                errors[name] = str(e)
                if before is not None:
                    found[name] = before
                elif not isinstance(e, ManifestError | FileTooLarge):
                    is_complete = False
                continue
            found[name] = before if before is not None and before['metadata']['uid'] == pod['metadata']['uid'] else pod
        return found, errors, is_complete

    def _report(self, errors: dict[str, str]) -> None:
        for file, text in sorted(errors.items() - self._errors.items()):
            log.error('static pod manifest ignored', file=file, err=text)
            self._warn('StaticPodIgnored', f'Ignoring {self._path / file}: {text}')
        self._errors = errors
