"""The cache of the tenants' rename logs."""

import gc

from ringward.model.renames.log import RenameLog, RenameStep, rename_log_of


def text_of(tenant, steps):
    return "\n".join(RenameStep(f"{tenant}-{number}", (), (), (), ()).encode() for number in range(steps))


def test_only_the_last_log_of_each_tenant_is_kept():
    other = rename_log_of(text_of("other", 2))
    for steps in range(1, 20):
        assert len(rename_log_of(text_of("growing", steps)).steps) == steps
    logs = [each for each in gc.get_objects() if type(each) is RenameLog and "growing" in each.last_text]
    assert logs == [rename_log_of(text_of("growing", 19))]
    assert rename_log_of(text_of("other", 2)) is other


def test_a_reader_that_lags_gets_its_own_steps():
    rename_log_of(text_of("lagging", 3))
    assert len(rename_log_of(text_of("lagging", 2)).steps) == 2
