"""Which program stands for the image of a simulated container."""

from knode.runtime.scripts import SimulatedProgram, program_of


def test_the_program_of_a_tag_comes_before_that_of_the_name():
    programs = {'app': SimulatedProgram(pull_error='any'), 'app:2': SimulatedProgram(pull_error='second')}
    assert program_of(programs, 'app:2') is programs['app:2']
    assert program_of(programs, 'app:1') is programs['app']
