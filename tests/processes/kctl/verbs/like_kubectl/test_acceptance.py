"""`./scripts/twin kctl-scripts` tells a lack of `kctl` from a line that kubectl refuses too."""

import pytest

from tests.twin.kctl import acceptance

VERDICTS = {
    'delete namespace default': 'accepted',
    'wait certificate/web --for=condition=Ready': 'accepted',
    'debug web --image=busybox': 'lacking',
    'kustomize overlay': 'lacking',
    'get pods --no-such-flag': 'apart',
    'label certificate/web': 'apart',
    'krew install tree': 'apart',
}


@pytest.mark.needs('kubectl')
def test_a_line_is_accepted_or_lacking_or_counted_apart(tmp_path):
    (tmp_path / 'e2e.sh').write_text(''.join(f'kubectl {line}\n' for line in VERDICTS))
    assert {line.text: line.verdict for line in acceptance.judged(tmp_path)} == VERDICTS
