"""The machine code that the tracers put into processes, against what GNU's assembler makes of its mnemonics."""

import re
import subprocess

import pytest

from kcore.tracing.executables import machine_code
from kcore.tracing.stops import X86_RESTORE, X86_SERIES
from knode.runtime.tracer.loader.launcher import ARM_LOAD, X86_LOAD
from kubeling.lockstep import waits
from kubeling.lockstep.programs import X86_CLOCK


@pytest.mark.needs('binutils')
@pytest.mark.parametrize(
    ('architecture', 'listing'),
    [
        pytest.param('x86_64', X86_LOAD, id='launcher'),
        pytest.param('x86_64', X86_RESTORE, id='restoring code'),
        pytest.param('x86_64', X86_SERIES, id='series of calls'),
        pytest.param('x86_64', X86_CLOCK, id='clock'),
        pytest.param('aarch64', ARM_LOAD, id='launcher of aarch64'),
    ],
)
def test_the_bytes_of_a_listing_are_its_mnemonics(architecture, listing, tmp_path):
    syntax = ['.intel_syntax noprefix'] if architecture == 'x86_64' else []
    mnemonics = [line.split(maxsplit=1)[1] for line in listing.strip().splitlines()]
    (tmp_path / 'code.s').write_text('\n'.join([*syntax, *mnemonics, 'page:', '']))  # the clock's data follows it
    tools = f'{architecture}-linux-gnu'
    subprocess.run([f'{tools}-as', '--fatal-warnings', '-o', 'code.o', 'code.s'], cwd=tmp_path, check=True)
    subprocess.run([f'{tools}-objcopy', '-O', 'binary', '-j', '.text', 'code.o', 'code'], cwd=tmp_path, check=True)
    assert machine_code(listing).hex(' ') == (tmp_path / 'code').read_bytes().hex(' ')


def test_the_code_of_the_clock_serves_the_same_clocks_as_the_handlers():
    masks = [int(mask, 16) for mask in re.findall(r'mov eax, (0x\w+)', X86_CLOCK)]
    assert masks == [sum(1 << clock for clock in clocks) for clocks in (waits.CLOCKS, waits.WALL_CLOCKS)]
