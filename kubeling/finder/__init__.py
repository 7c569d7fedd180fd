"""Finds an operator's bugs: it varies the samples, and compares runs that have one fault with undisturbed runs.

1. `inputs` reads the manifests and the scenario.
2. `running.first_run` goes through the steps once, and takes a snapshot before each. `judging.undisturbed` judges it.
   `rights` repeats it if the operator's role lacks something.
3. `varying` tries what needs no fault: `inputs.variations` plans changes of fields and further steps,
   `running.variations` makes them in forked workers, and `judging.variations` judges them.
4. Two more undisturbed runs follow, and `judging.plan` derives the faults from the first run's writes.
5. In forked workers, `running.trials` runs each fault from its snapshot, and `judging.comparison` names the effects.
6. `tally` collects the alarms, `judging.findings` groups them, and `cases` stores each group for `replays`.

`search` drives all this, and `report` presents its result.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kubeling.finder.options import FaultKind
from kubeling.finder.options import SearchOptions as Options
from kubeling.finder.results import Finding, Progress, Result, Severity, Trial, Verdict

__all__ = ['FaultKind', 'Finding', 'Options', 'Progress', 'Result', 'Severity', 'Trial', 'Verdict', 'find', 'replay']

if TYPE_CHECKING:
    from kubeling.finder.replays import replay
    from kubeling.finder.search import find
else:

    def __getattr__(name: str) -> object:
        """Import the engine at its first use, because `kctl --help` imports the options."""
        module = {'find': 'search', 'replay': 'replays'}.get(name)
        if module is None:
            raise AttributeError(f'module {__name__!r} has no attribute {name!r}')
        return getattr(import_module(f'{__name__}.{module}'), name)
