"""Turns a COPY, ADD, WORKDIR or RUN into the facts for its cache key, and the function that carries it out."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import astuple, dataclass, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from knode.images.door.layers import FILES
from kubeling.build import layers, running
from kubeling.build.cache_mounts import CacheMounts, lock
from kubeling.build.copying import StepResult, copy_into
from kubeling.build.forms import Spec, mount_spec, owned_mount
from kubeling.build.images import Layer
from kubeling.build.inputs import Input, Inputs
from kubeling.build.running import Surroundings
from kubeling.build.sandbox import BuildSandbox
from kubeling.build.steps import Copy, Mount, Run, Stage

Work = Callable[[layers.Stack, Path], StepResult]
"""A function that carries out a step on a stack of layers, and writes its changes into a draft directory."""


class Task(NamedTuple):
    """A step whose inputs have been read."""

    facts: object
    """The step's part of its cache key: all inputs besides the lower layers, in a form that fits JSON."""
    work: Work


@dataclass(frozen=True, slots=True)
class Tasks:
    """Makes the tasks of one build. Methods raise BuildError, ImageError and OSError."""

    sandbox: BuildSandbox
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

        def copy(stack: layers.Stack, draft: Path) -> StepResult:
            picks = [pick for found in inputs for pick in found.picks()]
            return copy_into(partial(self.sandbox.form.open_draft, stack.trees, draft), picks, step)

        unpacked = [getattr(source, 'unpack', False) for source in step.sources]
        facts = [found.digest for found in inputs], unpacked, step.destination, step.chown, step.chmod
        return Task(facts, copy)

    def _of_run(self, step: Run) -> Task:
        inputs = {mount: self.inputs.of(mount.files, self.layers_of) for mount in step.mounts if mount.files}
        mounts = [(*astuple(replace(m, files=None)), m in inputs and inputs[m].digest) for m in step.mounts]
        command = step.argv, step.env, step.user, step.cwd, step.script and step.script.text
        facts = command, mounts, step.platform, step.network == 'none', self.around.facts
        return Task(facts, partial(self._run, step, inputs))

    def _run(self, step: Run, inputs: Mapping[Mount, Input], stack: layers.Stack, draft: Path) -> StepResult:
        caches = [mount for mount in step.mounts if mount.kind == 'cache']
        entries = {mount: self.cache_mounts.entry(mount, inputs.get(mount)) for mount in caches}
        for entry in sorted(
            {entries[mount] for mount in caches if mount.locked or not self.sandbox.form.shares_mounts}
        ):
            lock(entry)
        stale = False
        specs = []
        for number, mount in enumerate(step.mounts):
            if mount.kind == 'cache':
                specs.append(owned_mount(entries[mount], mount.target, read_only=mount.read_only))
            elif mount.kind == 'bind':
                spec, changed = self._bind(mount, inputs[mount], draft / f'bind-{number}')
                specs.append(spec)
                stale |= changed
        try:
            running.run(self.sandbox, step, stack, draft, prepared=specs, around=self.around)
            return StepResult(stale, [])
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
            spec = mount_spec(directory, mount.target, read_only=True)
            return spec | {'layers': stacked, 'sub_path': mount.files.pattern}, False
        form = self.sandbox.form
        copied = copy_into(
            partial(form.open_mount, directory), found.picks(), Copy((mount.files,), f'/{FILES}'), with_top=True
        )
        return owned_mount(directory, mount.target, read_only=mount.read_only), copied.stale
