"""The shim finds the container of an orphan by the mark in its environment."""

import subprocess

from knode.node.linux import host


def test_the_environment_of_a_process_is_found_while_it_executes_another_program():
    again = 'exec /bin/sh -c "$0" "$0"'
    with subprocess.Popen(['/bin/sh', '-c', again, again], env={'MARK': 'ours'}) as process:
        try:
            found = {host.environ(process.pid) for _ in range(5000)}
        finally:
            process.kill()
    assert [text for text in found if b'MARK=ours' not in text] == []
