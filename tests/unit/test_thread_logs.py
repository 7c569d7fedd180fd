"""The log of a server that outlives a test stays out of that test's streams."""

from concurrent.futures import ThreadPoolExecutor

import structlog


def test_another_thread_logs_to_the_standard_logger_and_the_test_to_its_own_output(capsys, caplog):
    with ThreadPoolExecutor() as threads:
        threads.submit(structlog.get_logger().warning, 'from the server').result()
    structlog.get_logger().warning('from the test')
    printed = capsys.readouterr().out
    assert ('from the server' in printed, 'from the test' in printed) == (False, True)
    assert 'from the server' in caplog.text
