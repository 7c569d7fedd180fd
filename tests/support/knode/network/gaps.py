"""Reads the gaps that a node has recorded, as a strict run does."""

from kcore.env import Env
from kubeling.gaps import GapPolicy, GapReport


def report_in(data):
    """The report of the cluster with this data directory."""
    report = GapReport()
    report.add_cluster(Env.real().disk, data)
    return report


def failing_cases(data):
    """The lines of the cases of `connections` for which a strict run fails."""
    report = report_in(data)
    cases = report.cases.get('connections', {}) if GapPolicy(is_strict=True).fails(report) else {}
    return sorted(f'{subject}: {case}' for case, subject in cases.items())
