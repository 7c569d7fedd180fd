"""The table of what happens sooner than on Kubernetes, generated from `kcore/contracts/pace.py`."""

from kcore.contracts.pace import DELAYS


def reference() -> str:
    """The Markdown of the table."""
    lines = ['| here | on Kubernetes | source | what to do |', '|---|---|---|---|']
    for delay in DELAYS.values():
        there = delay.there.format(f'{delay.seconds:g} s')
        lines.append(f'| {delay.here} | {there} | `{delay.source}` | {delay.advice} |')
    return '\n'.join(lines)
