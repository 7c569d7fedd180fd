"""Records a gap when a name has resolved that would not resolve on Kubernetes."""

from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from knode.network.dns.names import Extra, Names
from knode.network.dns.zone import Answer

CASES = {
    Extra.MACHINE: (Gap.CONNECTIONS, 'It leads to your machine only here. Run the server in the cluster.'),
    Extra.NODE: (Gap.BUILT_IN_FEATURES, "Pods resolved the name of a node. Without a DNS record, use the node's IP."),
}


def record_extra(gaps: GapRecorder, names: Names, name: str, answer: Answer | None) -> None:
    """Judge a query that has got records. answer: that of `Names.answer`."""
    extra = names.why_only_here(name, answer)
    if extra is not None:
        gaps.record_case(*CASES[extra], f'Name {name}')
