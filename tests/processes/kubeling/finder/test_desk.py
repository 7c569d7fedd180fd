"""Searches of an operator whose samples depend on each other, with habits that can hide a bug or feign one."""

from pathlib import Path

import pytest

from kubeling.finder import Verdict, replay
from kubeling.testing import UsageError
from tests.support.finder_desks import COMMAND, LAMP, Search, definition, installation, outcomes, sample, titles

pytestmark = pytest.mark.timeout(400)


@pytest.fixture
def search(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Search:
    return Search(tmp_path, monkeypatch)


def test_a_sample_is_created_after_the_one_that_it_names_and_a_needless_right_is_only_named(search: Search) -> None:
    result = search('reviews', only=LAMP)
    assert result.steps[:2] == ('create plan/standard', 'create desk/oak')
    assert (result.verdict, titles(result), outcomes(result)) == (Verdict.PASSED, [], ['passed'])
    assert 'The operator may not create tokenreviews.' in result.remarks


def test_the_late_children_of_a_sample_that_needs_an_unnamed_one_are_no_leak(search: Search) -> None:
    search.files['a-desk.yaml'] = sample('Desk', 'oak')
    result = search(only=LAMP)
    assert (titles(result), outcomes(result)) == ([], ['not compared'])
    assert result.verdict == Verdict.INCOMPLETE
    assert 'desks/oak gets its first children only at an unrelated change' in result.reason


def test_neither_a_poll_of_the_application_nor_a_needless_right_hides_a_leak(search: Search) -> None:
    result = search('polls', 'reviews', 'keeps-lamp', only=LAMP)
    assert titles(result) == [f'leak: after "{LAMP}" is undone, services/oak-lamp is left behind']


def test_a_change_is_also_made_while_a_job_runs_and_the_refusal_keeps_its_reason(search: Search) -> None:
    [title] = titles(search('job', 'patches-job', only=LAMP))
    assert title.startswith(f'wrong state: after "{LAMP}" while pods run, the API server refuses to patch jobs/oak')
    assert title.endswith('field is immutable')


def test_a_field_that_changes_only_a_job_is_not_compared_and_the_job_may_be_replaced(search: Search) -> None:
    result = search('job', only=LAMP)
    assert (titles(result), outcomes(result)) == ([], ['not compared'])


def test_all_missing_rights_are_named_and_the_search_goes_on_to_a_strangers_object(search: Search) -> None:
    search.files |= installation(('example.com',))
    result = search('evicts', only='stranger')
    assert result.verdict == Verdict.LACKS_RIGHT
    assert 'may not get configmaps, create configmaps, delete services' in result.reason
    assert [title.rpartition('", ')[2] for title in titles(result)] == [
        'the operator deletes configmaps/oak, which it does not own'
    ]


def test_a_right_that_only_a_variation_needs_is_named_and_is_no_pass(search: Search) -> None:
    rules = [
        {'apiGroups': ['', 'example.com'], 'resources': ['*'], 'verbs': ['get', 'list', 'watch', 'patch', 'delete']},
        {'apiGroups': [''], 'resources': ['configmaps'], 'verbs': ['create']},
    ]
    search.files['role.yaml'] |= {'rules': rules}
    result = search(only=LAMP)
    assert 'The operator may not create services.' in result.remarks
    assert result.verdict == Verdict.INCOMPLETE
    assert 'may not create services. Add that to its role.' in result.reason


def test_an_invalid_child_without_an_optional_section_is_found_and_replayed(search: Search) -> None:
    search.files['a-desk.yaml'] = sample('Desk', 'oak', plan='standard', drawer=['pen'])
    [finding] = search('needs-drawer', only='remove spec.drawer').findings
    assert finding.title.startswith('for a new object with "remove spec.drawer in desk/oak", the API server refuses')
    again = replay(finding.id, [*COMMAND, 'needs-drawer'], search.folder / 'findings')
    assert [found.title for found in again.findings] == [finding.title]


def test_a_secret_that_stays_away_is_a_note_and_a_kind_without_an_accepted_sample_is_no_pass(search: Search) -> None:
    search.files['chairs.yaml'] = definition('Chair', 'Namespaced', legs={'type': 'integer'})
    search.files['a-chair.yaml'] = sample('Chair', 'stool', legs='three')
    result = search('secret', only='delete secrets/oak')
    assert titles(result) == [
        'note: after "delete secrets/oak of desk/oak", secrets/oak stays away, while the status reports success'
    ]
    assert result.verdict == Verdict.INCOMPLETE
    assert result.reason.startswith('No sample of the kind Chair was accepted.')
    first = next(report for report in search.progress if report.warnings)
    assert (first.step, first.warnings) == ('create plan/standard', (result.reason,))


@pytest.mark.parametrize(
    'text',
    [
        'apiVersion: v1\nkind: Namespace\nmetadata:\n  name: #@ data.values.namespace\n',
        'apiVersion: v1\nkind: Secret\nmetadata:\n  name: a\n  namespace: ${NAMESPACE}\n',
        '{{- if .Values.enabled }}\napiVersion: v1\n{{- end }}\n',
    ],
    ids=['ytt', 'envsubst', 'go'],
)
def test_a_template_among_the_manifests_is_named(search: Search, text: str) -> None:
    search.files['unrendered.yaml'] = text
    with pytest.raises(UsageError, match=r'unrendered\.yaml looks like a template'):
        search(only='')
