"""`scripts/twin admission`: compares generated cases of admission, conversion and aggregation."""

from pathlib import Path

from tests.twin.chains.admission.listed import LISTED
from tests.twin.chains.admission.player import play
from tests.twin.chains.suite import Suite

SUITE = Suite('admission', play, LISTED, Path(__file__).with_name('answers.json.xz'))
main = SUITE.main
