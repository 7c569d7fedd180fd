"""How an agent follows the file of `kctl url`."""

from structlog.testing import capture_logs

from kcore.contracts.urls import ServiceUrl, to_state
from kcore.statefile import write_state
from kcore.tasks import start_detached, stop
from knode.agent import urls
from tests.lab.waiting import until

URL = ServiceUrl(21100, 'd/s', 'web', 80)


async def test_the_urls_follow_the_file_and_stay_while_it_is_damaged(env, tmp_path, monkeypatch):
    monkeypatch.setattr(urls, 'LOOK_S', 0.001)
    path = tmp_path / 'urls.json'
    served = []
    file = urls.UrlFile(env.disk, path, lambda found: served.append([*found]))
    assert served == [[]]
    task = start_detached('urls', file.run())
    write_state(env.disk, path, to_state([URL]))
    await until(lambda: served[-1] == [URL])
    await stop(task)
    path.write_text('{')
    with capture_logs() as logged:
        file.look()
        file.look()
    assert served[-1] == [URL]
    assert [line['err'] for line in logged] == [f'{path} is damaged: it is not a whole JSON object']
