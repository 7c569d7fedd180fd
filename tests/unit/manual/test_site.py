"""The sources of the site. `./scripts/site` itself is a command of the job `tools`."""

from pathlib import Path

from scripts.website import sources
from scripts.website.__main__ import remote_files


def test_the_sources_have_the_reference_the_pictures_and_a_sidebar_in_the_order_of_the_index(tmp_path: Path) -> None:
    sources.write(tmp_path)
    assert '| `--pods` |' in (tmp_path / 'docs/reference/flags.md').read_text()
    assert (tmp_path / 'docs/pictures/topology.webp').is_file()
    home = (tmp_path / 'index.md').read_text()
    assert ':caption: Start\n\nInstallation <docs/start/install.md>\n' in home
    assert '](docs/index.md)' in home


def test_the_readme_in_a_hidden_folder_is_no_page(tmp_path: Path, monkeypatch) -> None:
    for folder in ('examples/operators/a', 'examples/operators/.pytest_cache'):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / 'README.md').touch()
    monkeypatch.setattr(sources, 'ROOT', tmp_path)
    assert sources.pages() == [tmp_path / 'examples/operators/a/README.md']


def test_a_file_from_another_host_is_found_and_a_link_to_one_is_not(tmp_path: Path) -> None:
    page = '<a href="https://a.test"><script src="//b.test/x.js"><link rel="x" href="https://c.test"><img src="d.svg">'
    (tmp_path / 'index.html').write_text(page)
    (tmp_path / 'theme.css').write_text('@import "https://e.test"; a { background: url(http://f.test/g) }')
    found = [line.partition(' loads ')[2] for line in remote_files(tmp_path)]
    assert found == ['//b.test/x.js', 'https://c.test', 'https://e.test', 'http://f.test/g']
