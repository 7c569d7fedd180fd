"""The example of three Raft cores in memory."""

import re
import runpy

from tests.support.paths import ROOT


def test_the_example_elects_one_leader_and_applies_its_command_everywhere_once_a_quorum_has_stored_it(capsys):
    runpy.run_path(str(ROOT / 'examples/store/raft_in_memory.py'), run_name='__main__')
    election, commit = capsys.readouterr().out.split('# A commit')
    assert len(re.findall(r'member \d is leader', election)) == 1
    assert sorted(re.findall(r"member (\d) applies entry 2: b'x = 1'", commit)) == ['1', '2', '3']
    assert commit.partition('applies')[0].count('stores entry 2') >= 2
