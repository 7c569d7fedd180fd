"""Advice for steps that fail with a message that does not name the cause."""

import re
from collections.abc import Iterable, Mapping

from kubeling.build.dockerfile import COMMENT_HINT

IDS_VARIABLE = 'KUBELING_BUILD_IDS'
Advice = Mapping[str, str]
"""Sentences of advice, each under a regular expression for the messages that it explains."""
_ALWAYS = {
    r'exec \S+: no such file|\^M: bad interpreter': (
        'The file exists, but its interpreter or loader does not. Check its #! line, also for Windows line ends.'
    ),
    r'exec format error': "The file is a script without a #! line, or for another processor than this machine's.",
    r'unable to find (?:user|group) [^#]{1,256} #': COMMENT_HINT,
}
BY_NETWORK = {
    'default': {
        r'(?i)(?:localhost|127\.0\.0\.1).{0,200}(?:refused|could not connect|couldn.t connect)': (
            "RUN has a localhost of its own. With `--network host` it has the machine's."
        ),
    },
    'host': {
        r'(?i)(?:bind|listen).{0,200}(?:permission denied|EACCES)|address (?:already )?in use|EADDRINUSE': (
            "RUN has the machine's network, where ports may be taken and those below 1024 need root. "
            'Without `--network host` it has ports of its own.'
        ),
    },
}
WITH_RANGE = {
    r'(?i)(?:chown|ownership|set[a-z]{0,3}[ug]id|setgroups).{0,300}invalid argument|outside (?:your|the) range': (
        f'An id may be past your range in /etc/subuid or /etc/subgid. With {IDS_VARIABLE}=single every id works.'
    ),
}


def for_failure(lines: Iterable[str], special: Advice) -> list[str]:
    """The advice that fits a step's error and its last lines of output. special: more advice, for its sandbox."""
    known = {**_ALWAYS, **special}
    text = '\n'.join(lines)
    return [advice for pattern, advice in known.items() if re.search(pattern, text)]
