"""The package in which Django looks for the application's management commands.

It holds only commands/. Start at commands/ringward.py.
"""
