"""Finds an operator's bugs: it compares runs that have one fault with undisturbed runs."""

from importlib import import_module
from typing import TYPE_CHECKING

from kubeling.finder.options import FaultKind, Options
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
