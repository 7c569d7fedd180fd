"""The first undisturbed run. It settles the scenario, and keeps the snapshots from which all other runs fork."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from kcore.meta.objects import Obj, name_of
from kubeling.finder.inputs import derived
from kubeling.finder.inputs.derived import CHILDREN
from kubeling.finder.judging.records import Record, State
from kubeling.finder.model import Setup, Step, short, target_of
from kubeling.finder.running.actions import StepRefused
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.objects import Tracker
from kubeling.finder.running.operator import SETTLED, OperatorRun, Quiet, run_operator
from kubeling.testing import Snapshot

OnStep = Callable[[str, Sequence[str]], None]
"""Gets the title of each step as it begins, and `FirstRun.untested` so far."""


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The cluster between two steps."""

    snapshot: Snapshot
    state: State


@dataclass(slots=True)
class FirstRun:
    """What the first run leaves to the others."""

    setup: Setup
    start: Record
    """The record of the operator's start, before the first step."""
    user: str
    start_marks: frozenset[str]
    watched: set[str]
    remarks: list[str]
    steps: list[Step] = field(default_factory=list)
    records: list[Record] = field(default_factory=list)
    checkpoints: list[Checkpoint] = field(default_factory=list)
    """One before each step, and one after the last."""
    refusals: list[str] = field(default_factory=list)
    """The samples, or the step of a given scenario, that the cluster refused."""
    samples: list[Obj] = field(default_factory=list)
    """The samples that the first steps have created. It is empty if a scenario gave the steps."""
    untested: list[str] = field(default_factory=list)
    """A sentence for each kind of which the cluster refused all samples."""
    crds: list[Obj] = field(default_factory=list)
    """The cluster's CRDs, including those that the operator has installed itself."""

    @property
    def is_cut(self) -> bool:
        return any(record.is_cut for record in (self.start, *self.records))


async def run_first(
    setup: Setup, steps: Sequence[Step], samples: Sequence[Obj], on_step: OnStep, quiet: Quiet = SETTLED
) -> FirstRun:
    """Install the operator, and run the steps, or else those that the samples give. Raises UsageError."""
    cluster = FinderCluster(
        nodes=setup.nodes,
        seed=setup.seed,
        kubernetes=setup.kubernetes,
        controllers=setup.controllers,
        settings={'api': {'history_retention_s': 0}},  # the records take its place
        allow_unmatched=['*'],
    )
    async with cluster:
        cluster.script_pods(setup, {})
        remarks = await cluster.install(setup)
        installed = Tracker({})
        for write in cluster.writes:
            installed.follow(write, 'scenario' if write.verb == 'create' else 'cluster')
        async with run_operator(cluster, setup, installed.state) as operator:
            await operator.settle(SETTLED)
            operator.start_marks = frozenset(operator.recorder.start_marks)
            remarks += operator.process.limits
            first = FirstRun(
                setup,
                await operator.record(),
                operator.process.user,
                operator.start_marks,
                operator.recorder.watched,
                remarks,
            )
            chooser = _StepChooser(operator, first, on_step, quiet)
            if steps:
                await chooser.follow(steps)
            else:
                await chooser.derive(samples)
            if len(first.checkpoints) == len(first.steps):
                first.checkpoints.append(chooser.checkpoint())
            return first


class _StepChooser:
    """Runs the steps of the first run, and adds them to the `FirstRun`."""

    def __init__(self, operator: OperatorRun, first: FirstRun, on_step: OnStep, quiet: Quiet) -> None:
        self._operator = operator
        self._first = first
        self._on_step = on_step
        self._quiet = quiet

    def checkpoint(self) -> Checkpoint:
        self._operator.recorder.read()
        return Checkpoint(self._operator.cluster.snapshot(), dict(self._operator.recorder.state))

    async def follow(self, steps: Sequence[Step]) -> None:
        for step in steps:
            if not await self._add(step, self._first.refusals):
                return

    async def derive(self, samples: Sequence[Obj]) -> None:
        """Create all samples, since they may refer to each other. Then exercise each kind's first with an effect."""
        first = self._first
        chosen: dict[str, Obj] = {}
        waiting = derived.in_order(samples)
        while waiting and not self._operator.is_cut:
            sample = waiting.pop(0)
            record = await self._add(derived.creation(sample), first.refusals)
            if record:
                first.samples.append(sample)
            elif all(other['kind'] != sample['kind'] for other in (*first.samples, *waiting)):
                first.untested.append(f'No sample of the kind {sample["kind"]} was accepted. {first.refusals[-1]}')
            if record and record.writes and name_of(sample):
                chosen.setdefault(sample['kind'], sample)
        first.crds = self._operator.cluster.stored('apiextensions.k8s.io/customresourcedefinitions')
        for sample in chosen.values():
            await self._change(sample, int)
            await self._change(sample, bool)
        for sample in reversed(chosen.values()):
            await self._add(derived.deletion(sample, first.samples), first.remarks)
            await self._add(derived.recreation(sample, first.samples), first.remarks)
        for sample in chosen.values():
            record = await self._add(derived.pod_deletion(sample), [])
            if record and record.loses_pods and not record.problems:
                self._drop_unrestored()
                return
            if record and not (record.writes or record.problems):  # the built-in controllers did all the work
                del first.steps[-1], first.records[-1], first.checkpoints[-1]
        for sample in chosen.values():
            record = await self._delete_child(sample)
            if record and not (record.writes or record.problems):
                self._drop_unrestored()
                return

    def _drop_unrestored(self) -> None:
        """Take back the last step, since a fault that restored what it has deleted would be no bug."""
        first = self._first
        first.records.pop()
        first.remarks.append(f'The operator restores nothing after "{first.steps.pop().title}".')

    async def _add(self, step: Step, refusals: list[str]) -> Record | None:
        if self._operator.is_cut:
            return None
        self._on_step(step.title, self._first.untested)
        checkpoint = self.checkpoint()
        try:
            record = await self._operator.run_step(step, self._quiet)
        except StepRefused as e:
            refusals.append(f'The cluster refused "{step.title}": {e}')
            return None
        self._first.steps.append(step)
        self._first.records.append(record)
        self._first.checkpoints.append(checkpoint)
        return record

    async def _change(self, sample: Obj, kind: type[int]) -> None:
        """Keep the first change that the cluster accepts and the operator acts on."""
        first = self._first
        has_children = any(record.has_reaction for record in first.records)
        candidates = derived.changes(sample, kind)
        for change, back in candidates:
            kept = len(first.steps)
            record = await self._add(change, [])
            if record is None:
                continue
            undone = await self._add(back, [])
            is_acted_on = record.has_reaction if has_children else bool(record.writes)
            has_trouble = undone is None or undone.problems or record.problems or record.awaited or record.forbidden
            if is_acted_on or has_trouble:
                return
            del first.steps[kept:], first.records[kept:], first.checkpoints[kept:]
        if candidates and not self._operator.is_cut:
            what = 'flag' if kind is bool else 'number'
            name = short(target_of(sample))
            first.remarks.append(f'No step changes a {what} of {name}: those tried were refused or had no effect.')

    async def _delete_child(self, sample: Obj) -> Record | None:
        state = self._operator.recorder.state
        own = {uid for uid, item in state.items() if item.creator == 'scenario' and item.key.name == name_of(sample)}
        children = [item.key for item in state.values() if own & set(item.owners) and item.key.resource in CHILDREN]
        if not children:
            return None
        key = min(children, key=lambda key: CHILDREN.index(key.resource))
        return await self._add(derived.child_deletion(sample, key.resource, key.namespace), self._first.remarks)
