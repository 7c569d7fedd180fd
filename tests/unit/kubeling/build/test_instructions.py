"""Forms of single instructions."""

from pathlib import Path

import pytest

from kubeling.build import dockerfile
from kubeling.build.plan import PlanRequest, plan_stages
from kubeling.build.steps import Context


def configuration(lines: str):
    instructions = dockerfile.parse(f'FROM scratch\n{lines}')
    return plan_stages(instructions, PlanRequest(Context(Path()), 'amd64'), pytest.fail)[-1].config


def test_a_health_check_in_json_runs_without_a_shell():
    assert configuration('HEALTHCHECK CMD ["probe", "-q"]')['Healthcheck'] == {'Test': ['CMD', 'probe', '-q']}


@pytest.mark.parametrize(('word', 'user'), [('${A:-other}', 'app'), ('${A:+other}', 'other'), ('${A:?}', 'app')])
def test_a_variable_with_a_value_counts_as_set(word, user):
    assert configuration(f'ENV A=app\nUSER {word}')['User'] == user
