"""The twin for pods: the same pods run under a real kubelet and under our node agent, and what they do is compared.

A scenario (`scenario.py`, `generator.py`) is played on a cluster (`stage.py`, `play.py`), which gives a transcript.
`observations.py` reduces that to what two clusters can agree on. `answers.py` keeps the observations of real runs,
and `verdicts.py` judges ours against them.
"""
