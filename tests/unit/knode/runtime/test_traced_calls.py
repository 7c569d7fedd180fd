"""The tracer's table of system calls: its numbers, and the page that is made from it."""

import re
from pathlib import Path

import pytest

from kcore.tracing.syscalls import TABLE
from kctl.manual import traced_calls
from kctl.manual.pages import section
from knode.runtime.tracer.calls import ROWS
from tests.support.paths import ROOT

HEADERS = ('/usr/include/x86_64-linux-gnu/asm/unistd_64.h', '/usr/include/asm-generic/unistd.h')
OF_ROWS = {row.name: (row.x86_64, row.aarch64) for row in ROWS}


def numbers_in(header):
    text = Path(header).read_text()
    known = dict(re.findall(r'#define __NR_(\w+)\s+(\d+)', text))
    shared = re.findall(r'#define __NR3264_(\w+)\s+(\d+)', text)  # under the names that 32 and 64 bits share
    known |= {name.replace('fstatat', 'newfstatat'): number for name, number in shared}
    return {name: int(number) for name, number in known.items()}


@pytest.mark.parametrize('table', [TABLE, OF_ROWS], ids=['named calls', 'served calls'])
@pytest.mark.needs('linux-headers')
def test_system_calls_have_the_numbers_of_the_kernels_headers(table):
    x86_64, aarch64 = map(numbers_in, HEADERS)
    for name, numbers in table.items():
        if name in x86_64:
            assert numbers == (x86_64[name], aarch64.get(name)), name
        else:  # newer than these headers. Since Linux 5.1, a new call has one number on all architectures.
            assert numbers[0] == numbers[1] > max(x86_64.values()), name


def test_the_manual_lists_each_call_once_with_what_it_lacks():
    listed = re.findall(r'^\| (`.*?`) \| (.*) \|$', traced_calls.reference(), re.MULTILINE)
    shown = [(name, lacks) for names, lacks in listed for name in re.findall(r'\w+', names)]
    assert sorted(shown) == sorted((row.name, row.lacks) for row in ROWS)
    assert len(shown) == len(OF_ROWS)


def test_the_recipe_for_one_more_call_quotes_the_real_row_function_and_test():
    recipe = section((ROOT / 'CONTRIBUTING.md').read_text(), 'serving-one-more-system-call')
    row, function, test = re.findall(r'```text\n(.*?)```', recipe, re.DOTALL)
    assert row in (ROOT / 'knode/runtime/tracer/calls.py').read_text()
    assert function in (ROOT / 'knode/runtime/tracer/files/opening.py').read_text()
    assert test in (ROOT / 'tests/processes/tracer/test_traced_files.py').read_text()
