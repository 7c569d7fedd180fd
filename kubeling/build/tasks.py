"""Turns a COPY, ADD, WORKDIR or RUN into the facts for its cache key, and the function that carries it out."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import astuple, dataclass, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from knode.images.layers.overlay import FILES
from knode.node.linux.userns import Ids
from kubeling.build import layers, running
from kubeling.build.cache_mounts import CacheMounts, lock
from kubeling.build.copying import Copier, copy_into
from kubeling.build.forks import forked
from kubeling.build.images import Layer
from kubeling.build.inputs import Input, Inputs
from kubeling.build.running import Spec, Surroundings, mount_spec
from kubeling.build.steps import Copy, Mount, Run, Stage


class Result(NamedTuple):
    """What a step reports besides its changes."""

    links: dict[str, tuple[int, int]]
    """The new table of `Owners.links`."""
    stale: bool
    """Whether a file has changed between its digest and its use."""
    warnings: list[str]


Work = Callable[[layers.Stack, Path], Result]
"""Does a step on these layers, with its changes going into this draft."""


class Task(NamedTuple):
    """A step whose inputs have been read."""

    facts: object
    """All that its result depends on besides the layers below it, in a form that fits JSON."""
    work: Work


@dataclass(frozen=True, slots=True)
class Tasks:
    """Makes the tasks of one build. Methods raise BuildError, ImageError and OSError."""

    ids: Ids
    inputs: Inputs
    trees: layers.Trees
    cache_mounts: CacheMounts
    around: Surroundings
    layers_of: Callable[[Stage], Sequence[Layer]]
    """Returns the layers of a stage that has been built."""

    def of(self, step: Copy | Run) -> Task:
        return self._of_run(step) if isinstance(step, Run) else self._of_copy(step)

    def _of_copy(self, step: Copy) -> Task:
        inputs = [self.inputs.of(source, self.layers_of) for source in step.sources]

        def copy(stack: layers.Stack, draft: Path) -> Result:
            picks = [pick for found in inputs for pick in found.picks()]
            copier = Copier(step, stack.owners)
            stack.enter(draft)
            copier.copy(picks)
            return Result(stack.owners.links, copier.stale, copier.warnings)

        unpacked = [getattr(source, 'unpack', False) for source in step.sources]
        facts = [found.digest for found in inputs], unpacked, step.destination, step.chown, step.chmod
        return Task(facts, lambda stack, draft: Result(*forked(partial(copy, stack, draft))))

    def _of_run(self, step: Run) -> Task:
        inputs = {mount: self.inputs.of(mount.files, self.layers_of) for mount in step.mounts if mount.files}
        mounts = [(*astuple(replace(m, files=None)), m in inputs and inputs[m].digest) for m in step.mounts]
        command = step.argv, step.env, step.user, step.cwd, step.script and step.script.text
        facts = command, mounts, step.platform, step.offline, self.around.facts
        return Task(facts, partial(self._run, step, inputs))

    def _run(self, step: Run, inputs: Mapping[Mount, Input], stack: layers.Stack, draft: Path) -> Result:
        caches = [mount for mount in step.mounts if mount.kind == 'cache']
        entries = {mount: self.cache_mounts.entry(mount, inputs.get(mount)) for mount in caches}
        for entry in sorted({entries[mount] for mount in caches if mount.locked}):
            lock(entry)
        stale = False
        specs = []
        for number, mount in enumerate(step.mounts):
            if mount.kind == 'cache':
                specs.append(mount_spec(entries[mount] / FILES, mount.target, read_only=mount.read_only))
            elif mount.kind == 'bind':
                spec, changed = self._bind(mount, inputs[mount], draft / f'bind-{number}')
                specs.append(spec)
                stale |= changed
        try:
            return Result(forked(partial(running.run, step, stack, draft, specs, self.around)), stale, [])
        finally:
            for entry in entries.values():
                self.cache_mounts.record_size(entry)

    def _bind(self, mount: Mount, found: Input, directory: Path) -> tuple[Spec, bool]:
        """A bind mount, and whether its files have changed since their digest was taken.

        A read-only mount of a stage shows its layers. Any other is a copy, which has no ignored file and takes writes.
        """
        assert mount.files is not None
        directory.mkdir()
        origin = mount.files.origin
        if mount.read_only and isinstance(origin, Stage) and self.layers_of(origin):
            stacked = self.trees.stack(self.layers_of(origin)).directories
            spec = mount_spec(directory, mount.target, read_only=True, layers=stacked, sub_path=mount.files.pattern)
            return spec, False
        stale = copy_into(self.ids, directory, found.picks(), Copy((mount.files,), f'/{FILES}'), with_top=True)
        return mount_spec(directory, mount.target, read_only=mount.read_only, sub_path=FILES), stale
