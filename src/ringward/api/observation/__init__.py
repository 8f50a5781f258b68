"""Reports each call to the metrics, the log and traces."""
