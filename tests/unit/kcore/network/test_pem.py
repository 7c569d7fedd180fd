"""PEM blocks."""

import random

from kcore.network import pem

ONE = pem.certificates([b'1' * 100])
TWO = pem.certificates([b'2'])


def test_other_text_and_broken_blocks_are_skipped_and_each_certificate_is_kept_once():
    headed = TWO.replace('-\n', '-\nA: b\n\n', 1)
    broken = (ONE.replace('END C', 'END X'), ONE.replace('MTEx', '*', 1), ONE[:40] + '\n')
    text = ''.join(('note\n', *broken, headed, ONE.replace('\n', '\r\n')))
    assert list(pem.blocks(text)) == [('CERTIFICATE', b'2', True), ('CERTIFICATE', b'1' * 100, False)]
    assert pem.merged([text, ONE]) == TWO + ONE


def test_any_text_gives_blocks_that_survive_being_written_and_read():
    rng = random.Random(1)
    parts = [*ONE.splitlines(keepends=True), TWO, 'a: b\n', '=', '\n', '-----', 'é', '\0', ' ']
    for _ in range(500):
        text = ''.join(rng.choices(parts, k=rng.randrange(12)))
        found = [block.data for block in pem.blocks(text)]
        assert [block.data for block in pem.blocks(pem.certificates(found))] == found
