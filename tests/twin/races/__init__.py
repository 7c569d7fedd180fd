"""Scripts that forget to wait, one for each delay that `--pace kubernetes` covers."""
