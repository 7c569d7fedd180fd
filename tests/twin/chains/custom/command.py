"""`scripts/twin custom`: compares generated histories of custom resources."""

from pathlib import Path

from tests.twin.chains.custom.listed import LISTED
from tests.twin.chains.custom.player import play
from tests.twin.chains.custom.report import judge_history, report
from tests.twin.chains.suite import Suite

SUITE = Suite('custom', play, LISTED, Path(__file__).with_name('answers.json.xz'), judge_history, report)
main = SUITE.main
