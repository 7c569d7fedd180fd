"""The limits of the process driver's containers: control groups enforce them, and plain files state the rest."""

from collections.abc import Iterable, Mapping
from dataclasses import astuple, replace
from typing import Any

from knode.runtime import limit_files, usage
from knode.runtime.cgroups import Cgroups
from knode.runtime.driver import ContainerRecord, ContainerSpec, Handle, Limits, Stats
from knode.runtime.facts import AttemptFacts


class Limiter:
    """Sets, changes and measures the limits of containers."""

    def __init__(self, groups: Cgroups, *, shows_groups: bool = True) -> None:
        """shows_groups: whether a container can see its own control groups. Otherwise files state all its limits."""
        self._shows_groups = shows_groups
        self.groups = groups

    def prepare(self, handle: Handle, spec: ContainerSpec, *, own_mounts: bool) -> tuple[AttemptFacts, dict[str, Any]]:
        """Make a container's groups and files. Returns its facts, and the fields that its start request gets."""
        groups = self.groups
        entries = list[str]()
        if (spec.root or not groups.automatic) and groups.admits(handle.pid):
            entries = groups.make(handle.uid, spec.id, spec.limits)
        view = {}
        # A host process keeps the machine's /sys/fs/cgroup, unless it has limits or a resize may give it some.
        if own_mounts and (spec.root or spec.resizable or spec.limits != Limits()):
            shown = groups.enforced(entries) if self._shows_groups else ()
            view = limit_files.view(_directory(handle, spec.name), spec.limits, shown)
        facts = replace(
            spec.facts,
            cgroups=tuple(entries),
            limit_files=bool(view.get('files')),
            limits=_stored(spec.limits) if entries or view else (),
        )
        return facts, {'cgroups': entries, 'cgroup_view': view}

    def resize(self, handle: Handle, record: ContainerRecord, limits: Limits) -> dict[str, Any]:
        """Change a running container's limits, and return the changes of its facts. Raises OSError."""
        self.groups.limit(record.facts.cgroups, limits)
        if record.facts.limit_files:
            limit_files.resize(_directory(handle, record.name), limits)
        return {'limits': _stored(limits)} if record.facts.limits else {}

    def restore(self, handle: Handle, records: Iterable[ContainerRecord]) -> None:
        """Set the limits of running containers again. A unit that restarts turns its controllers off."""
        stored = {
            r.id: Limits(*r.facts.limits)
            for r in records
            if r.running and r.facts.limits and self.groups.enforced(r.facts.cgroups)
        }
        # A record has its pod's totals as of its own last resize. Only the largest are sure to fit all containers.
        cpu_milli = max((limits.pod_cpu_milli for limits in stored.values()), default=0)
        memory_bytes = max((limits.pod_memory_bytes for limits in stored.values()), default=0)
        for container_id, limits in stored.items():
            current = replace(
                limits, pod_cpu_milli=cpu_milli, pod_memory_bytes=memory_bytes, pod_cpu_request_milli=None
            )
            self.groups.make(handle.uid, container_id, current)

    def measure(self, handle: Handle, running: Mapping[str, ContainerRecord]) -> dict[str, Stats]:
        """The usage of these containers by id, which is also written to their plain files. Blocks."""
        found = {i: stats for i, r in running.items() if (stats := self.groups.stats(r.facts.cgroups))}
        others = {i: r for i, r in running.items() if i not in found}
        if others:
            found |= usage.by_container(handle.pid, others)
        for i, record in running.items():
            if record.facts.limit_files:
                limit_files.count(_directory(handle, record.name), Limits(*record.facts.limits), found[i])
        return found


def _stored(limits: Limits) -> tuple[int, ...]:
    """The value of `AttemptFacts.limits`. It lacks the last field, the pod's CPU request."""
    return astuple(limits)[:-1]


def _directory(handle: Handle, container: str) -> str:
    return f'{handle.directory}/limits/{container}'
