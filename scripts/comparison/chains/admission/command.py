"""`scripts/twin admission`, with the differences that the manual lists."""

from __future__ import annotations

from pathlib import Path

from scripts.comparison.chains.admission.player import play
from scripts.comparison.chains.suite import Suite
from scripts.comparison.chains.verdicts import Listed

LISTED = (
    Listed(
        'Secrets, TokenReviews and `token` subresources are audited',
        there=r'^audit\.(level|requestObject|responseObject|annotations\.patch\.)',
        given=r'\A\S+ \S+/(secrets|token)\b',
    ),
)
SUITE = Suite('admission', play, LISTED, Path(__file__).with_name('answers.json.xz'))
main = SUITE.main
