"""The code of `scripts/churn`: `load` is what the cluster does, `samples` measures it, and `verdict` judges it."""
