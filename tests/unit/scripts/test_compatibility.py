"""The page that `python -m tests.outside.compatibility` writes."""

from tests.outside.compatibility import __main__ as compatibility


def test_a_new_report_keeps_the_single_runs(monkeypatch):
    monkeypatch.setattr(compatibility, '_client_versions', str)
    _, _, recorded = compatibility.REPORT.read_text().partition(compatibility.SINGLE_RUNS)
    assert 'Spark' in recorded
    assert compatibility.report(([], [], [], [])).endswith(recorded)


def test_a_report_counts_the_checks_and_names_each_that_did_not_pass(monkeypatch):
    monkeypatch.setattr(compatibility, '_client_versions', str)
    monkeypatch.setattr(compatibility, 'FINISHED', [])
    results = {'1.31': True, '1.32': False, '1.33': True, '1.34': None}
    verbs = [compatibility.Outcome('drain', version, passed, 'no node') for version, passed in results.items()]
    page = compatibility.report((verbs, [], [], []))
    assert '| 1.31, 1.33 | 1 of 1 |\n| 1.32, 1.34 | 0 of 1 |\n' in page
    assert '## What fails, and why\n\n- **drain** (1.32): a defect\n' in page
    assert '## What was not run\n\n- **drain** (1.34): no node\n' in page
