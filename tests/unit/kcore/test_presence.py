"""A missing file is told from one that cannot be looked at."""

from functools import partial

import pytest

from kcore import presence

QUESTIONS = {
    'exists': presence.exists,
    'file': presence.is_file,
    'link': presence.is_symlink,
    'folder': presence.is_dir,
    'own folder': partial(presence.is_dir, follow_symlinks=False),
}


def test_each_kind_of_path_gets_its_answers(tmp_path):
    (tmp_path / 'file').touch()
    (tmp_path / 'folder').mkdir()
    for link, target in {'to file': 'file', 'to folder': 'folder', 'dangling': 'absent', 'loop': 'loop'}.items():
        (tmp_path / link).symlink_to(target)
    expected = {
        'file': {'exists', 'file'},
        'folder': {'exists', 'folder', 'own folder'},
        'to file': {'exists', 'file', 'link'},
        'to folder': {'exists', 'folder', 'link'},
        'dangling': {'link'},
        'loop': {'link'},
        'absent': set(),
        'file/below': set(),
        'zero\0byte': set(),
    }
    assert {name: {what for what, ask in QUESTIONS.items() if ask(tmp_path / name)} for name in expected} == expected


@pytest.mark.parametrize('question', QUESTIONS)
def test_an_unknown_answer_is_an_error(tmp_path, question):
    with pytest.raises(OSError, match='too long'):
        QUESTIONS[question](tmp_path / ('a' * 300))
