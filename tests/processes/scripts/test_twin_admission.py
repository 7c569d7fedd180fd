"""Our admission beside the recorded responses of kube-apiserver. `./scripts/twin admission` plays more seeds."""

from tests.twin.chains.admission.command import SUITE
from tests.twin.chains.report import report


def test_admission_differs_from_the_real_server_only_as_listed():
    verdicts, version = SUITE.compare(SUITE.recorded)
    assert {verdict.there.allowed for verdict in verdicts} == {True, False}
    differing = [verdict.there.seed for verdict in verdicts if verdict.unlisted]
    assert differing == [], '\n'.join(report(verdicts, version))
