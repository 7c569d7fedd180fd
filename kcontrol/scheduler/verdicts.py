"""The verdict of every filter on every node, for `kctl why`. Scheduling itself stops at a node's first rejection."""

from heapq import nsmallest
from operator import add

from kcontrol.scheduler.attempt import Attempt
from kcontrol.scheduler.nodeset import members, refine, regroup
from kcore.contracts.causes import FilterVerdict

NAMED = (200, 50, 10, 1)
"""The limits, tried in order, on how many nodes a group of verdicts names.

The first with which the text fits is used.
"""
TEXT_CHARS_MAX = 6_000
"""The length limit of the verdicts, which travel in a header.

Beyond it, groups name fewer nodes, and then the smallest groups are left out.
"""


def verdicts(attempt: Attempt) -> str:
    """Encode every filter's verdict on every node, grouping nodes with equal verdicts.

    The text is empty if the pod's obstacle does not depend on the node.
    """
    table = attempt.table
    if attempt.obstacle or not table.all:
        return ''
    groups: dict[tuple[tuple[str, str], ...], int] = {(): table.all}
    for plugin in attempt.filters:
        said = regroup(attempt.rejections(plugin, table.all), lambda one: one.detail or ', '.join(one.reasons))
        groups = refine(groups, {((plugin, text),): nodes for text, nodes in said.items()}, add)
    for plugin, rejection, node in attempt.reservations(groups.get((), 0)):
        groups = refine(
            groups, {((plugin, f'{", ".join(rejection.reasons)} (reserved for a nominated pod)'),): node}, add
        )
    passed = dict.fromkeys(attempt.filters, '')
    rows = [
        (
            nodes.bit_count(),
            nsmallest(NAMED[0], [node.name for node in members(nodes, table.by_slot)]),
            passed | dict(key),
        )
        for key, nodes in groups.items()
    ]
    rows.sort(key=lambda row: (-row[0], row[1]))
    for named in NAMED:
        text = '|'.join(FilterVerdict(total, tuple(names[:named]), filters).text() for total, names, filters in rows)
        if len(text) <= TEXT_CHARS_MAX:
            return text
    return text[:TEXT_CHARS_MAX].rpartition('|')[0]
