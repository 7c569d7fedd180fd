"""The command that makes the new clusters of a shell strict."""

import shlex
from pathlib import Path

from kcore.contracts.gaps import GAP_DIRECTORY_VARIABLE, REFUSED_VARIABLE, Gap
from kubeling.cluster.compat.shell import strictness


def test_a_strict_shell_gets_its_own_collection_and_refuses_no_accepted_gap(tmp_path, monkeypatch):
    monkeypatch.setenv(GAP_DIRECTORY_VARIABLE, str(tmp_path))
    monkeypatch.setenv(REFUSED_VARIABLE, 'cpu-limits')
    command, *assignments = shlex.split(strictness(frozenset({Gap('cpu-limits')})))
    variables = dict(assignment.split('=', 1) for assignment in assignments)
    collection = Path(variables[GAP_DIRECTORY_VARIABLE])
    assert command == 'export'
    assert collection.parent == tmp_path
    assert collection.is_dir()
    assert 'cpu-limits' not in variables[REFUSED_VARIABLE]
    assert 'memory-limits' in variables[REFUSED_VARIABLE]
