"""Our custom resources beside the recorded responses of kube-apiserver. `./scripts/twin custom` plays more seeds."""

from tests.twin.chains.custom.command import SUITE
from tests.twin.chains.custom.report import passes_silently, report


def test_histories_of_custom_resources_differ_from_the_real_server_only_as_listed():
    verdicts, version = SUITE.compare(SUITE.recorded)
    assert {verdict.there.allowed for verdict in verdicts} == {True, False}
    differing = [verdict.there.seed for verdict in verdicts if verdict.unlisted or passes_silently(verdict)]
    assert differing == [], '\n'.join(report(verdicts, version, in_full=True))
