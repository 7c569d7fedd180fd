"""The commands that differ from the rule of `kcore.terminal` when their output is lost or their terminal closes."""

from collections.abc import Sequence

from kcore import output, terminal

ONLY_PRINT = frozenset({'events', 'exec', 'get', 'history', 'logs', 'top'})
"""The commands that may print without end. They end with their reader."""
FINISH = frozenset(
    {
        'annotate',
        'apply',
        'backup',
        'cluster delete',
        'cluster down',
        'cluster replace',
        'cluster restart',
        'cluster rotate',
        'cluster save',
        'create',
        'delete',
        'federation',
        'kind delete',
        'label',
        'machines remove',
        'replace',
        'restore',
        'scale',
        'set',
        'store move',
        'taint',
        'upgrade',
        'volume',
    }
)
"""The commands that change things in several steps, and end by themselves. They go on after a hangup."""
STANDARD_INPUT = frozenset({'-', '-f-', '-f=-', '--filename=-'})


def adapt_to(words: Sequence[str]) -> None:
    """Apply the rules of the command that these words begin with."""
    names = {words[0], ' '.join(words[:2])}
    if names & ONLY_PRINT:
        output.require_reader()
    # The hangup also ends the program that writes to standard input, and half a manifest must not be applied.
    if names & FINISH and STANDARD_INPUT.isdisjoint(words):
        terminal.defer_hangup()
