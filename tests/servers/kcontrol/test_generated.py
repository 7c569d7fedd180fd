"""Our controllers beside the recorded answers of the real ones. `./scripts/twin controllers` plays more seeds."""

from tests.support.paths import ROOT
from tests.twin.generated.answers import RECORDED, RECORDED_SEEDS, Answers
from tests.twin.generated.generator import case_of
from tests.twin.generated.planes import on_ours
from tests.twin.generated.verdict import KNOWN, judge
from tests.twin.generated.written import WRITTEN

CASES = [*WRITTEN, *map(case_of, RECORDED_SEEDS[:61])]


def test_the_controllers_differ_from_the_real_ones_only_as_listed():
    answers = Answers.load(RECORDED)
    assert [case.name for case in CASES if not answers.runs(case)] == []
    runs = zip(CASES, on_ours(CASES, answers.release), strict=True)
    differences = filter(None, (judge(case, answers.runs(case), run) for case, run in runs))
    unlisted = [f'{one.case.name}\n{one.text}' for one in differences if not one.row]
    assert not unlisted, '\n\n'.join(unlisted)


def test_each_listed_difference_has_its_row_in_the_manual():
    page = (ROOT / 'docs/reference/divergences.md').read_text()
    assert [known for known in KNOWN if f'| {known["row"]}' not in page] == []


def test_a_run_is_judged_by_the_real_run_that_it_follows_longest():
    healthy = 'Pod * ready=true'
    real = [[['a'], [healthy]], [['b'], [healthy]]]
    assert judge(CASES[0], real, real[1]) is None
    difference = judge(CASES[0], real, [['b'], [f'{healthy} deleting=true']])
    assert (difference.step, difference.row, difference.losses) == (1, '', ['a healthy pod'])
