"""Carries out the plan of a build. Each step that is not cached runs on the layers below it, and adds a layer.

A step's key covers the key and the result of the step before it, the step itself, and the content of the files that it
reads. That of a RUN also covers its platform, its network and the names of --add-host, but no secret and no proxy.
Source: `CacheMap` in BuildKit's solver/llbsolver/ops, and `CacheKey` in its source/http.
"""

import os
import shutil
import signal
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import IO

from kcore import presence
from kcore.env import Env
from kcore.meta.objects import Obj
from knode.images.door.layers import remove
from knode.images.registry.manifests import LAYERS_MAX
from kubeling.build import cache as caches
from kubeling.build import hints, images, layers, shared_memory
from kubeling.build.cache import BuildCache, key_of
from kubeling.build.cache_mounts import CacheMounts
from kubeling.build.choice import choose
from kubeling.build.copying import copy_into
from kubeling.build.errors import BuildError, DamagedCache, errors_at_line
from kubeling.build.forks import isolated
from kubeling.build.images import Image, Layer
from kubeling.build.inputs import Inputs
from kubeling.build.layers import Trees
from kubeling.build.progress import Progress
from kubeling.build.registries import Registries
from kubeling.build.running import Surroundings
from kubeling.build.sandbox import BuildSandbox, available_ids
from kubeling.build.sources import OpenDirectory, Pick, Source
from kubeling.build.steps import Context, Copy, Files, Run, Stage, Step
from kubeling.build.tasks import Tasks, Work

RULES = 3
"""The version of the builder's behaviour, which is part of each cache key. Raise it when a step's result changes."""
_EPOCH = '1970-01-01T00:00:00Z'


@dataclass(frozen=True, slots=True)
class Options:
    """The settings of a build that do not come from the Dockerfile."""

    registries: Registries = field(default_factory=Registries)
    around: Surroundings = field(default_factory=Surroundings)
    no_cache: bool = False
    no_cache_stages: Collection[str] = ()
    """The stages whose steps run again even without `no_cache`."""
    keeps_file_times: bool = False
    """Whether SOURCE_DATE_EPOCH changes only the times in the configuration."""
    mount_namespace: str = ''
    """A prefix for the ids of cache mounts. Builds with different prefixes share none."""


@dataclass(frozen=True, slots=True)
class State:
    """The layers, cache key and history of a stage after some of its steps."""

    layers: tuple[Layer, ...] = ()
    key: str = ''
    history: tuple[Obj, ...] = ()
    created: str = _EPOCH
    inherited: int = 0
    """How many of the layers are those of the base image."""


@contextmanager
def builder(env: Env, options: Options, progress: Progress) -> Iterator[Builder]:
    """A builder with the cache, which is trimmed when the block ends, also by SIGTERM. Raises BuildError."""
    most_bytes = caches.size_bytes()
    best = available_ids()
    shared_memory.remove_abandoned()
    with errors_at_line(0), caches.opened(env) as cache, ExitStack() as stack:
        stack.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, signal.default_int_handler))
        began_ns = cache.draft().stat().st_mtime_ns
        stack.callback(isolated, best, partial(remove, str(cache.drafts)))
        stack.callback(cache.trim, most_bytes, kept_since_ns=began_ns)
        sandbox = choose(cache)
        inputs = Inputs(cache, sandbox, options.registries, progress, stack)
        yield Builder(cache, sandbox, inputs, options, progress)


def prune(env: Env, waiting: Callable[[], None]) -> int:
    """Empty the cache as soon as no build runs. Returns the bytes freed. Raises BuildError."""
    ids = available_ids()
    shared_memory.remove_abandoned()
    with errors_at_line(0), caches.opened(env) as cache:
        freed = cache.trim(0, kept_since_ns=sys.maxsize, waiting=waiting)
        isolated(ids, partial(remove, str(cache.drafts)))
    return freed


class Builder:
    """Builds the stages of a plan, and exports the result. Methods raise BuildError, ImageError and OSError."""

    def __init__(
        self, cache: BuildCache, sandbox: BuildSandbox, inputs: Inputs, options: Options, progress: Progress
    ) -> None:
        self.cache = cache
        self.inputs = inputs
        self._sandbox = sandbox
        self._options = options
        self._progress = progress
        self._trees = Trees(cache, sandbox.form)
        self._mounts = CacheMounts(cache, sandbox.form, options.mount_namespace)
        self._done: dict[Stage, State] = {}
        self._tasks = Tasks(
            sandbox, inputs, self._trees, self._mounts, options.around, layers_of=lambda stage: self._done[stage].layers
        )
        self._epoch: int | None = None

    def build(self, stages: Sequence[Stage]) -> Image:
        """Build the stages of a plan, and return the image of the last."""
        target = stages[-1]
        self._epoch = target.epoch
        anew = [stage for stage in stages if self._options.no_cache or stage.name in self._options.no_cache_stages]
        self._mounts.empty(anew)
        for stage in stages:
            self._done[stage] = self._build_stage(stage, is_target=stage is target, anew=stage in anew)
        state = self._done[target]
        if target.epoch is not None and not self._options.keeps_file_times:
            own = [layers.clamped(self.cache, layer, target.epoch) for layer in state.layers[state.inherited :]]
            state = replace(state, layers=(*state.layers[: state.inherited], *own))
        if not state.layers:  # a container needs one
            digest, size = images.store(self.cache, [layers.END])
            state = self._after(state, Step(0, '', None), Layer(digest, size, digest))
        rootfs = {'type': 'layers', 'diff_ids': [layer.diff_id for layer in state.layers]}
        document = target.document | {'created': self._time(state), 'history': state.history, 'rootfs': rootfs}
        return Image(images.encode(document), state.layers)

    def _build_stage(self, stage: Stage, *, is_target: bool, anew: bool) -> State:
        state = self._begin(stage)
        number = 0
        count = sum(step.action is not None for step in stage.steps)
        for step in stage.steps:
            if step.action is None:
                state = self._after(state, step, None)
                continue
            number += 1
            title = f'[{f"{stage.name} {number}".lstrip()}/{count}] {step.text}'
            with errors_at_line(step.line), self._advising(step), self._progress.step(title):
                state = self._change(state, step, last=is_target and number == count, anew=anew)
        return state

    @contextmanager
    def _advising(self, step: Step) -> Iterator[None]:
        """Add advice about likely causes to the error of a step."""
        try:
            yield
        except DamagedCache:
            raise
        except BuildError as e:
            known = dict(self._sandbox.advice)
            if isinstance(step.action, Run) and step.action.network != 'none':
                known |= hints.BY_NETWORK.get(self._options.around.network, {})
            advice = hints.for_failure((*self._progress.last_output, str(e)), known)
            raise BuildError('\n'.join((str(e), *advice)), e.line) from e

    def receive(self, stream: IO[bytes]) -> tuple[Path, Path | None]:
        """Make a context of a stream. Returns its directory, and the stream's file if that is no archive."""
        received = self.cache.draft() / self.cache.env.new_uid()
        with received.open('wb') as file:
            shutil.copyfileobj(stream, file)
        directory = self.cache.draft()
        files = Files(Context(received.parent), received.name, unpack=True)

        def work() -> None:
            picks = Source(OpenDirectory(os.open(received.parent, os.O_PATH))).pick(files)
            copy_into(partial(self._sandbox.form.open_output, directory), picks, Copy((files,), '/', '0:0'))

        isolated(self._sandbox.ids, work)
        if not presence.exists(directory / received.name):
            return directory, None
        (directory / received.name).unlink()
        return directory, received

    def export(self, image: Image, directory: Path) -> None:
        """Copy an image's files into a directory of the machine. They belong to the caller."""

        def work() -> None:
            copy_into(
                partial(self._sandbox.form.open_output, directory), [self._all_files(image)], Copy((), '/', '0:0')
            )

        directory.mkdir(parents=True, exist_ok=True)
        isolated(self._sandbox.ids, work)

    def export_archive(self, image: Image, out: IO[bytes]) -> None:
        """Write an image's files as a tar archive, with their owners."""

        def work() -> None:
            out.writelines(layers.flatten(self._all_files(image)))
            out.flush()

        isolated(self._sandbox.ids, work)

    def _all_files(self, image: Image) -> Pick:
        return self._trees.source(image.layers).pick(Files(Stage('', None, {}), '/'))[0]

    def _begin(self, stage: Stage) -> State:
        base = stage.base
        if not isinstance(base, Image):
            return self._done[base] if base else State()
        history = base.document.get('history')
        created = str(base.document.get('created') or _EPOCH)
        if not isinstance(history, list) or not history:  # readers expect an entry for each layer, or none at all
            history = [{'created': created} for _ in base.layers]
        key = key_of([layer.diff_id for layer in base.layers])
        return State(base.layers, key, tuple(history), created, inherited=len(base.layers))

    def _time(self, state: State) -> str:
        return state.created if self._epoch is None else _text(datetime.fromtimestamp(self._epoch, UTC))

    def _after(self, state: State, step: Step, layer: Layer | None) -> State:
        entry = {'created': self._time(state), 'created_by': step.text} | ({} if layer else {'empty_layer': True})
        return replace(state, layers=(*state.layers, layer) if layer else state.layers, history=(*state.history, entry))

    def _change(self, state: State, step: Step, *, last: bool, anew: bool) -> State:
        """Do a step that may change files, or find its result in the cache.

        last:  no step will run on its layer.
        anew:  the cache is not asked.
        """
        assert step.action is not None
        facts, work = self._tasks.of(step.action)
        key = key_of(RULES, self._sandbox.ids, state.key, facts)
        result = {} if anew else self.cache.recall(key)
        if result and (not result['layer'] or self.cache.has_blob(*result['layer'][:2])):
            self._progress.cached()
        else:
            if isinstance(step.action, Run):
                self._sandbox.runner.prepare(self._progress.warn)
            in_draft = partial(self._in_draft, state.layers, work, keep=not last)
            made, stale, warnings = isolated(self._sandbox.ids, in_draft, self._progress.output)
            result = {'layer': made, 'created': _text(self.cache.env.clock.wall()), 'warnings': warnings}
            if not stale:
                self.cache.record(key, result)
        for warning in result['warnings']:
            self._progress.warn(warning)
        layer = Layer(*result['layer']) if result['layer'] else None
        if layer and len(state.layers) == LAYERS_MAX:
            raise BuildError(f'the image would have more than {LAYERS_MAX} layers')
        return self._after(replace(state, key=key_of(key, layer), created=result['created']), step, layer)

    def _in_draft(self, below: Sequence[Layer], work: Work, *, keep: bool) -> tuple[Layer | None, bool, list[str]]:
        stack = self._trees.stack(below)
        draft = self.cache.draft()
        stale, warnings = work(stack, draft)
        layer = self._trees.commit(draft, below, warnings, keep=keep)
        return layer, stale, warnings


def _text(time: datetime) -> str:
    return time.astimezone(UTC).isoformat().replace('+00:00', 'Z')
