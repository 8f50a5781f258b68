"""The test harness: servers, nodes, pytest plugins, the naive evaluator, fakes and generators."""
