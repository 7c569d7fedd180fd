"""`tests.support.steps` finds the moments at which a killed command leaves damage."""

import psutil
import pytest

from tests.support.steps import stepping

WRITER = """
import os, subprocess, sys
if sys.argv[1] == 'in place':
    open('file', 'w').write('new')
elif sys.argv[1] == 'by a draft':
    open('draft', 'w').write('new')
    os.rename('draft', 'file')
else:
    print(subprocess.Popen(['sleep', '600'], start_new_session=True).pid, flush=True)
    if not os.fork():
        os.remove('file')
    os.wait()
"""
RIVALS = """
import os, sys
gate, opener = os.pipe()
for number in range(8):
    if not os.fork():
        # A report lists the modules. These make it long, and give each process another length.
        sys.modules.update({f'm{n}.__main__': sys for n in range(20_000 + number)})
        os.close(opener)
        os.read(gate, 1)
        os.mkdir('made')
os.close(opener)
os.wait()
"""


@pytest.fixture
def writer(tmp_path):
    (tmp_path / 'writer.py').write_text(WRITER)
    (tmp_path / 'file').write_text('old')
    with stepping('writer', cwd=tmp_path) as command:
        yield command


@pytest.mark.parametrize(('how', 'expected'), [('in place', ['old', '']), ('by a draft', ['old', 'old', 'old'])])
def test_a_file_that_is_written_in_place_is_seen_empty(writer, tmp_path, how, expected):
    seen = [(tmp_path / 'file').read_text() for _ in writer.killed_at_each_step(how)]
    assert seen == expected
    assert (tmp_path / 'file').read_text() == 'new'


def test_the_steps_of_a_fork_count_and_children_in_other_sessions_are_killed(writer, tmp_path):
    run = writer.run('with children', kill_at=3)
    assert run.step.startswith('os.remove')
    assert (tmp_path / 'file').exists()
    states = [p.info['status'] for p in psutil.process_iter(['status']) if p.pid == int(run.output)]
    assert states in ([], [psutil.STATUS_ZOMBIE])


def test_processes_that_reach_the_chosen_step_together_leave_one_whole_report(tmp_path):
    (tmp_path / 'rivals.py').write_text(RIVALS)
    with stepping('rivals', cwd=tmp_path) as command:
        steps = {command.run(kill_at=9).step for _ in range(10)}
    assert steps == {"os.mkdir('made', 511)"}
    assert not (tmp_path / 'made').exists()
