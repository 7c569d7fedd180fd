"""The file of a finding, which holds all that its replay needs but the operator's program."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from kcore.env import Env
from kubeling.finder.judging.baseline import Baseline
from kubeling.finder.judging.findings import Alarm
from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import Record
from kubeling.finder.model import RunPlan, Setup, Step, Variation
from kubeling.testing import UsageError


class Case(BaseModel, frozen=True):
    """A stored finding."""

    version: Literal[1, 2, 3] = 3
    """Version 2 adds variations, and the flaws of records. Version 3 adds removals, and variations of children."""
    id: str
    setup: Setup
    steps: tuple[Step, ...]
    names: Names
    plan: RunPlan
    controls: tuple[Record, ...]
    pause_s: float = 0.0
    """The longest pause within a step. A replay need not wait much longer for the earlier steps."""
    variation: Variation | None = None
    """If set, this shows the finding after the steps, and there is no plan to run."""


def store(directory: Path, setup: Setup, baseline: Baseline, group: Sequence[Alarm]) -> list[str]:
    """Write the file of a finding. Returns a remark if that fails."""
    alarm = group[0]
    case = Case.model_construct(
        id=alarm.effects[0].id,
        setup=setup,
        steps=baseline.steps,
        names=baseline.names,
        pause_s=baseline.pause_s,
        plan=alarm.plan,
        variation=alarm.variation,
        controls=tuple(replace(control, log=()) for control in alarm.controls),
    )
    disk = Env.real().disk
    try:
        if not directory.exists():
            disk.mkdir(directory)
            disk.replace(directory / '.gitignore', b'*\n', sync=False)  # the manifests may have Secrets
        text = case.model_dump_json(exclude={'controls': {'__all__': {'stalls'}}})  # no comparison reads them
        disk.replace(directory / f'{case.id}.json', text.encode(), sync=False)
    except OSError as e:
        return [f'The findings cannot be replayed, because {directory} cannot be written: {e.strerror}.']
    return []


def load(directory: Path, finding: str) -> Case:
    """Read a finding by its id, or by the path of its file. Raises UsageError."""
    path = Path(finding) if finding.endswith('.json') else directory / f'{finding}.json'
    try:
        case = Case.model_validate_json(Env.real().disk.read(path))
    except FileNotFoundError:
        known = ', '.join(sorted(file.stem for file in directory.glob('*.json'))) or 'none'
        raise UsageError(f'there is no finding {finding!r}; {directory} has {known}') from None
    except OSError as e:
        raise UsageError(f'{path}: {e.strerror}') from None
    except ValidationError:
        raise UsageError(f'{path} is damaged, or from another release; run the search again') from None
    # A stored finding can have the API server's claims of addresses. They have no uid, and a replay would miss them.
    controls = tuple(replace(c, events=tuple(e for e in c.events if e.uid or not e.change)) for c in case.controls)
    return case.model_copy(update={'controls': controls})
