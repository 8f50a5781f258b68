"""Defines ``ringward bench``, the command line of the package ``ringward.bench``.

bench.py declares the commands and checks their options. It works without the extra ``bench``, so ``--help`` does too.
bench_run.py needs the extra: it runs a benchmark, shows the progress and writes the report. Start at bench.py.
"""
