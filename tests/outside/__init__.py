"""Suites that run the programs and test data of other projects on Kubeling, and the bug finder on our controllers."""
