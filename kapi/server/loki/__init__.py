"""Loki's query API over the log stores of all nodes (docs/run/logs.md).

Source: Loki's documentation, "Loki HTTP API".
"""
