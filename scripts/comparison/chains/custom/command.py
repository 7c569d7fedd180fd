"""`scripts/twin custom`: compares generated histories of custom resources."""

from pathlib import Path

from scripts.comparison.chains.custom.listed import LISTED
from scripts.comparison.chains.custom.player import play
from scripts.comparison.chains.custom.report import judge_history, report
from scripts.comparison.chains.suite import Suite

SUITE = Suite('custom', play, LISTED, Path(__file__).with_name('answers.json.xz'), judge_history, report)
main = SUITE.main
