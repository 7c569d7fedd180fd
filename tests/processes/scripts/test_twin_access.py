"""Our authentication and authorization beside the recorded responses of kube-apiserver."""

import pytest

from tests.support.paths import ROOT
from tests.twin.chains.access.command import SUITE
from tests.twin.chains.report import report


@pytest.mark.parametrize(
    'seed', [pytest.param(0, id='flags', marks=pytest.mark.repetition), pytest.param(1, id='files')]
)
def test_access_differs_from_the_real_server_only_as_listed(seed):
    verdicts, version = SUITE.compare(SUITE.recorded, [seed])
    assert {verdict.there.allowed for verdict in verdicts} == {True, False}
    assert [one.there.given for one in verdicts if one.unlisted] == [], '\n'.join(report(verdicts, version))


def test_each_listed_difference_of_access_is_in_the_manual():
    page = (ROOT / 'docs/reference/divergences.md').read_text()
    assert [entry.row for entry in SUITE.listed if entry.row not in page] == []
