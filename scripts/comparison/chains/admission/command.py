"""`scripts/twin admission`: compares generated cases of admission, conversion and aggregation."""

from pathlib import Path

from scripts.comparison.chains.admission.listed import LISTED
from scripts.comparison.chains.admission.player import play
from scripts.comparison.chains.suite import Suite

SUITE = Suite('admission', play, LISTED, Path(__file__).with_name('answers.json.xz'))
main = SUITE.main
