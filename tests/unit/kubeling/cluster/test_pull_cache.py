"""Where test clusters keep the images that they share."""

from pathlib import Path

from kubeling.cluster import pull_cache


def test_the_cache_is_the_users_unless_the_variable_moves_it_or_turns_it_off(monkeypatch, tmp_path):
    assert pull_cache.variables() == {'KNODE_PULL_CACHE': str(Path.home() / '.cache/kubeling/pulls')}
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('KNODE_PULL_CACHE', 'ci-cache')
    assert pull_cache.directory() == str(Path.cwd() / 'ci-cache')
    monkeypatch.setenv('KNODE_PULL_CACHE', '')
    assert pull_cache.directory() == ''
