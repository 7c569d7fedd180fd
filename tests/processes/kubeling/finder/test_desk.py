"""Searches of an operator whose samples depend on each other, with habits that can hide a bug or feign one."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from kcore.meta.objects import Obj
from kubeling.finder import Options, Progress, Result, Verdict, find, replay, varying
from kubeling.finder.inputs.variations import Planned, plan_variations
from kubeling.testing import UsageError
from scripts.lab.localcluster import ROOT
from tests.support.finder import CRD, deployment, write_tree

pytestmark = pytest.mark.timeout(400)
COMMAND = [sys.executable, str(ROOT / 'tests/support/desk_operator.py')]
RBAC = 'rbac.authorization.k8s.io'
LAMP = 'set spec.lamp to true in desk/oak'


def definition(kind: str, scope: str, **fields: Obj) -> Obj:
    parts = {
        'spec': {'type': 'object', 'properties': fields},
        'status': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True},
    }
    schema = {'openAPIV3Schema': {'type': 'object', 'properties': parts}}
    version = CRD['spec']['versions'][0] | {'schema': schema, 'subresources': {'status': {}}}
    plural = f'{kind.lower()}s'
    spec = CRD['spec'] | {'names': {'kind': kind, 'plural': plural}, 'scope': scope, 'versions': [version]}
    return CRD | {'metadata': {'name': f'{plural}.example.com'}, 'spec': spec}


def sample(kind: str, name: str, **spec: object) -> Obj:
    return {'apiVersion': 'example.com/v1', 'kind': kind, 'metadata': {'name': name}, 'spec': spec}


def installation(groups: tuple[str, ...]) -> dict[str, object]:
    rbac = {'apiVersion': f'{RBAC}/v1', 'metadata': {'name': 'desks'}}
    drawer = {'type': 'array', 'items': {'type': 'string'}}
    return {
        'desks.yaml': definition(
            'Desk', 'Namespaced', plan={'type': 'string'}, lamp={'type': 'boolean'}, drawer=drawer
        ),
        'plans.yaml': definition('Plan', 'Cluster'),
        'operator.yaml': deployment('operator'),
        'role.yaml': rbac
        | {'kind': 'ClusterRole', 'rules': [{'apiGroups': groups, 'resources': ['*'], 'verbs': ['*']}]},
        'binding.yaml': rbac
        | {
            'kind': 'ClusterRoleBinding',
            'roleRef': {'apiGroup': RBAC, 'kind': 'ClusterRole', 'name': 'desks'},
            'subjects': [{'kind': 'ServiceAccount', 'name': 'default', 'namespace': 'default'}],
        },
    }


class Search:
    """A search without faults. The Desk's file comes before that of its Plan."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.progress: list[Progress] = []
        self.files = installation(('', 'batch', 'example.com')) | {
            'a-desk.yaml': sample('Desk', 'oak', plan='standard'),
            'b-plan.yaml': sample('Plan', 'standard'),
        }
        self._monkeypatch = monkeypatch

    def __call__(self, *habits: str, only: str) -> Result:
        """To save time, make only the variations that have a text in their titles."""

        def plan(*arguments, **options) -> Planned:
            return Planned([one for one in plan_variations(*arguments, **options).variations if only in one.title], [])

        self._monkeypatch.setattr(varying, 'plan_variations', plan)
        write_tree(self.folder, {f'deploy/{name}': content for name, content in self.files.items()})
        options = Options(
            command=[*COMMAND, *habits],
            manifests=[self.folder / 'deploy'],
            scenario=write_tree(self.folder, {'small.yaml': {'nodes': 1}}) / 'small.yaml',
            faults=(),
            workers=1,
            directory=self.folder / 'findings',
        )
        return find(options, self.progress.append)


@pytest.fixture
def search(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Search:
    return Search(tmp_path, monkeypatch)


def titles(result: Result) -> list[str]:
    return [f'{finding.severity}: {finding.title}' for finding in result.findings]


def outcomes(result: Result) -> list[str]:
    return [trial.outcome for trial in result.variations if trial.outcome != 'not tried']


def test_a_sample_is_created_after_the_one_that_it_names_and_a_needless_right_is_only_named(search: Search) -> None:
    result = search('reviews', only=LAMP)
    assert result.steps[:2] == ('create plan/standard', 'create desk/oak')
    assert (result.verdict, titles(result), outcomes(result)) == (Verdict.PASSED, [], ['passed'])
    assert 'The operator may not create tokenreviews.' in result.remarks


def test_the_late_children_of_a_sample_that_needs_an_unnamed_one_are_no_leak(search: Search) -> None:
    search.files['a-desk.yaml'] = sample('Desk', 'oak')
    result = search(only=LAMP)
    assert (titles(result), outcomes(result)) == ([], ['not compared'])
    assert 'desk/oak gets its first children only at an unrelated change' in ' '.join(result.remarks)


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


def test_a_right_that_only_a_variation_needs_is_named(search: Search) -> None:
    rules = [
        {'apiGroups': ['', 'example.com'], 'resources': ['*'], 'verbs': ['get', 'list', 'watch', 'patch', 'delete']},
        {'apiGroups': [''], 'resources': ['configmaps'], 'verbs': ['create']},
    ]
    search.files['role.yaml'] |= {'rules': rules}
    assert 'The operator may not create services.' in search(only=LAMP).remarks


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
