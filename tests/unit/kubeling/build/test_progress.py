"""How a build shows the output of a command."""

from kcore.env import Env
from kubeling.build.progress import LINE_BYTES_MAX, Progress
from tests.support.hush import hushed


def test_an_endless_line_is_shown_in_parts_and_a_secret_at_the_cut_stays_masked():
    secret = hushed('x').encode()
    progress = Progress(Env.real().clock, quiet=True, secrets=[secret])
    progress.output(b'.' * (LINE_BYTES_MAX + 2) + secret[:-1])
    assert list(progress.last_output) == ['.' * (LINE_BYTES_MAX + 1)]
    progress.output(secret[-1:] + b'\n')
    assert list(progress.last_output)[1:] == ['.****']
