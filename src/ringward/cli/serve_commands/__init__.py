"""Defines the commands that run a node and show its settings.

Both take the same options, one for each setting, so ``config`` shows what ``serve`` would use.

serve.py            serve
show_config.py      config
setting_options.py  makes the options from the table in config/settings_table.py
hangup.py           keeps SIGHUP from ending a node
stdin.py            notices the end of standard input
systemd.py          tells systemd when the node is ready, and when it stops

Start at serve.py.
"""
