"""The command of the pod that empties an `nfs` volume, run by the machine's BusyBox."""

import subprocess

import pytest

from kcontrol.controllers.localstorage.recycler_pod import SCRIPT
from tests.support.needs import which


@pytest.mark.needs('busybox')
def test_the_recycler_empties_a_volume_and_follows_no_link(tmp_path):
    volume, outside, programs = tmp_path / 'volume', tmp_path / 'outside', tmp_path / 'bin'
    for folder in (volume / 'a folder' / '.deep', outside, programs):
        folder.mkdir(parents=True)
    for file in (volume / '.hidden', volume / '-rf', volume / 'a folder' / '.deep' / 'file', outside / 'kept'):
        file.touch()
    (volume / 'link').symlink_to(outside)
    subprocess.run([which('busybox'), '--install', '-s', programs], check=True)

    script = SCRIPT.replace('/scrub', str(volume))
    subprocess.run([programs / 'sh', '-c', script], env={'PATH': str(programs)}, check=True)

    assert list(volume.iterdir()) == []
    assert (outside / 'kept').exists()
