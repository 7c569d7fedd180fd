"""The page that `scripts/compatibility.py` writes."""

from scripts import compatibility


def test_a_new_report_keeps_the_single_runs(monkeypatch):
    monkeypatch.setattr(compatibility, '_client_versions', str)
    _, _, recorded = compatibility.REPORT.read_text().partition(compatibility.SINGLE_RUNS)
    assert 'Spark' in recorded
    assert compatibility.report(([], [], [], []), []).endswith(recorded)
