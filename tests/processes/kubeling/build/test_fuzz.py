"""Real builds of Dockerfiles with odd values end in an image or a clear refusal."""

import os
import random

import pytest

from tests.support.builds import BOTH_SANDBOXES
from tests.support.kubeling.build.damage import INSTRUCTIONS, damaged
from tests.support.steps import stepping

ODD = [
    'COPY --chown=99999999999 Dockerfile /',
    'COPY --chown=1:' + '9' * 5000 + ' Dockerfile /',
    'COPY ["Dockerfile", "\\ud800"]',
    'WORKDIR ' + 'x' * 300,
    'USER 99999999999\nRUN true',
    'USER \udcff\nWORKDIR /\udcff',
    'RUN --mount=type=tmpfs,dst=/proc/x,size=999999999999999t true',
    'RUN --mount=type=cache,dst=/c,uid=999999999,mode=77777 true',
    'ADD http://[ /',
    'FROM 127.0.0.1:99999/a',
]


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_odd_values_that_pass_the_plan_are_built_or_refused(project):
    rng = random.Random(1)
    changing = [text for text in INSTRUCTIONS if text.startswith(('COPY', 'RUN', 'WORKDIR'))]
    project.write({'a': '', 'sub/a': ''})
    with stepping('kctl', env=project.env, cwd=project.context, prefix=project.prefix) as kctl:
        kctl.run('image', *project.words('FROM base'), kill_at=1)  # the runs after it need no imports
        for text in (*ODD, *(damaged(rng, rng.choice(changing)) for _ in range(20))):
            words = project.words(os.fsencode(f'FROM base\n{text}'), '--network', 'none')
            run = kctl.run('image', *words)
            assert 'unexpected' not in run.output, ascii(text[:200])
            assert run.code == 0 or 'error: Dockerfile:' in run.output, run.output
