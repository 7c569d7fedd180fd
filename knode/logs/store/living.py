"""Tells the lines of this node's present pods from those of deleted ones, which may have had the same name."""

from pathlib import Path
from typing import NamedTuple

from kcore.env import Env
from kcore.logql.model import SECOND, TIME_MAX, Grant, nanoseconds
from kcore.meta.objects import Obj, name_of, namespace_of, status_of
from kcore.meta.times import parse_time


class _Pod(NamedTuple):
    namespace: str
    name: str
    began: int


class LivingPods:
    def __init__(self, env: Env) -> None:
        self._env = env
        self._pods: dict[Path, _Pod] = {}
        """By the pod's directory, which is removed with the pod."""

    def add(self, directory: Path, pod: Obj, first_line: int | None) -> None:
        """Note a log of a pod. first_line: the time of its oldest line that is still in a file."""
        self._forget_deleted()
        known = self._pods.get(directory)
        started = status_of(pod).get('startTime')
        began = min(
            first_line or nanoseconds(self._env.clock.wall()),
            nanoseconds(parse_time(started)) + SECOND if started else TIME_MAX,  # that time is rounded down
            known.began if known else TIME_MAX,
        )
        self._pods[directory] = _Pod(namespace_of(pod), name_of(pod), began)

    def fill_in(self, grants: dict[str, Grant]) -> dict[str, Grant]:
        """The grants, with the `starts` of those that have this key."""
        self._forget_deleted()
        starts: dict[str, dict[str, int]] = {}
        for pod in sorted(self._pods.values()):  # of two pods with one name, the later is the present one
            starts.setdefault(pod.namespace, {})[pod.name] = pod.began
        return {
            namespace: {**grant, 'starts': starts.get(namespace, {})} if 'starts' in grant else grant
            for namespace, grant in grants.items()
        }

    def _forget_deleted(self) -> None:
        self._pods = {directory: pod for directory, pod in self._pods.items() if self._env.disk.exists(directory)}
