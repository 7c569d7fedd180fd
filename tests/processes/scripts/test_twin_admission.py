"""Our admission beside the recorded responses of kube-apiserver. `./scripts/twin admission` plays more seeds."""

from scripts.comparison.chains.admission.command import SUITE
from scripts.comparison.chains.report import report


def test_admission_differs_from_the_real_server_only_as_listed():
    verdicts, version = SUITE.compare(SUITE.recorded)
    assert {verdict.there.allowed for verdict in verdicts} == {True, False}
    differing = [verdict.there.seed for verdict in verdicts if verdict.unlisted]
    assert differing == [], '\n'.join(report(verdicts, version))
