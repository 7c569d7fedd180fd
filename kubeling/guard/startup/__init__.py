"""The folder that guarded child processes have first on PYTHONPATH. Their Python imports `sitecustomize` from it."""
