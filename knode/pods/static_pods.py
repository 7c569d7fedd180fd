"""Static pods: reconciles the node's pods with its manifests.

Irreversible: a pod is ended if its file is gone or describes another pod. For an adopted pod, every file must have been
read.
"""

import asyncio
from collections.abc import Callable, Sequence

from kcore.meta.objects import Obj, key_of
from knode.pods.static.manifest import is_static
from knode.pods.static.mirrors import Mirrors
from knode.pods.workers import Workers


class StaticPods:
    """Starts and ends the workers of static pods as their manifests come and go."""

    def __init__(self, workers: Workers, mirrors: Mirrors, admit: Callable[[Obj], None]) -> None:
        self._workers = workers
        self._mirrors = mirrors
        self._admit = admit
        self._wanted: dict[str, Obj] | None = None
        """The pods in the manifests, by uid; None until the manifests have been read."""
        self._described: set[str] = set()
        """The uids of the running pods whose manifest this agent has read."""
        self.all_read = asyncio.Event()
        """Set once every manifest has been read. Until then, a pod of the previous agent may be in an unread one."""
        self.following = False
        """Whether manifests are acted on: not until the previous agent's pods are known, and not during a shutdown."""

    def set(self, pods: Sequence[Obj], is_complete: bool = True) -> None:
        """Replace the set of static pods that the node should run. is_complete: no manifest was unreadable."""
        self._wanted = {p['metadata']['uid']: p for p in pods}
        self._described = self._wanted.keys() | (self._described & self._workers.keys())
        if is_complete:
            self.all_read.set()
        self.follow()

    def get(self, uid: str) -> Obj | None:
        return (self._wanted or {}).get(uid)

    def follow(self) -> None:
        """End pods without a manifest, and start those without a worker. Only one pod of a name runs at a time."""
        if self._wanted is None or not self.following:
            return
        workers = {w.state.key: w for w in self._workers.values() if is_static(w.state.pod)}
        names = set(map(key_of, self._wanted.values()))
        for key, worker in workers.items():
            is_known = self.all_read.is_set() or worker.state.uid in self._described or key in names
            if is_known and worker.state.uid not in self._wanted:
                worker.on_manifest_removed()
        for uid, pod in self._wanted.items():
            if uid not in self._workers and key_of(pod) not in workers:
                self._admit(pod)
        self._mirrors.settle()
