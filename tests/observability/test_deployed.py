"""Tests the Prometheus configuration of deploy/compose.yaml."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml

from tests.support.alert_rules import FILE
from tests.support.prometheus import JOB, promtool

CONFIG = Path(__file__).parents[2] / "deploy" / "observability" / "prometheus.yml"


@pytest.mark.extended
def test_prometheus_accepts_its_configuration_with_the_chart_rules(tmp_path: Path) -> None:
    shutil.copy(FILE, tmp_path / "alerts.yaml")
    shutil.copy(CONFIG, tmp_path)
    promtool("check", "config", tmp_path / CONFIG.name)
    assert yaml.safe_load(CONFIG.read_text(encoding="utf-8"))["rule_files"] == ["alerts.yaml"]


def test_the_scrape_job_name_matches_the_tested_one() -> None:
    jobs = [scraped["job_name"] for scraped in yaml.safe_load(CONFIG.read_text(encoding="utf-8"))["scrape_configs"]]
    assert jobs == [JOB]
