"""The options with which a user runs pytest."""

AS_A_USER = (
    '-q',
    *('-p', 'no:asyncio'),
    *('-p', 'no:kubeling'),
    *('-p', 'kubeling.pytest_plugin'),
    *('-p', 'tests.support.testing.thread_switches'),
)
"""A user's pytest options: without pytest-asyncio, and with our plugin whether Kubeling is installed or not."""
