"""scripts/everyday passes on a real cluster, and reports the rounds in which a client misbehaves."""

import re
from pathlib import Path

import pytest

from tests.endurance.everyday.rounds import Rounds
from tests.endurance.everyday.sequences import SEQUENCES
from tests.endurance.everyday.shell import BrokenExpectation, Clients, Shell
from tests.support.commands import started
from tests.support.kubectl import KUBECTL

pytestmark = pytest.mark.needs('kubectl')


def fake_kubectl(folder: Path, script: str, timeout_s: float = 60) -> Clients:
    program = folder / 'kubectl'
    program.write_text(f'#!/bin/sh\n{script}\n')
    program.chmod(0o755)
    return Clients({'kubectl': str(program)}, folder / 'kubeconfig', folder, timeout_s)


def test_a_short_run_passes_and_leaves_nothing(tmp_path: Path) -> None:
    names = ['statefulset', 'rollout', 'crd']
    with started(['-m', 'tests.endurance.everyday', '--rounds=2', f'--kubectl={KUBECTL}', *names], tmp_path) as command:
        assert command.wait() == 0, command.output()
        command.assert_nothing_is_left()
    assert re.findall(r'^(\S+) +2 +0 ', command.output(), re.MULTILINE) == names, command.output()


def test_each_broken_round_is_shown_and_the_next_gets_a_new_namespace(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    script = """case "$*" in
        *round-2) echo "silence in $1" ;;
        *round-3) echo "error in $1" >&2; exit 7 ;;
        *round-*) echo "$*" ;;
    esac"""
    rounds = Rounds('attach', SEQUENCES['attach'])
    rounds.play(fake_kubectl(tmp_path, script), 4)
    assert (rounds.played, rounds.broken) == (4, 2)
    assert [line.strip() for line in capsys.readouterr().out.splitlines() if '$ kubectl' not in line] == [
        'FAIL  attach, round 2: expected the output of the container',
        'silence in --namespace=attach-1',
        'FAIL  attach, round 3: the command exited with 7',
        'error in --namespace=attach-3',
    ]


def test_a_command_that_hangs_is_a_broken_expectation(tmp_path: Path) -> None:
    shell = Shell(fake_kubectl(tmp_path, 'exec sleep 600', timeout_s=0.05), 'default')
    with pytest.raises(BrokenExpectation, match='did not end'):
        shell.run('kubectl delete pod db-0')
