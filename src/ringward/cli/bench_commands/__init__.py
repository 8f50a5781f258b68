"""Defines ``ringward bench``, the command line of the package ``ringward.bench``.

bench.py and bench_cluster.py declare the commands and check their options. They work without the extra ``bench``, so
``--help`` does too; extra.py says how to install it. Start at bench.py. The other modules need the extra:

    bench_run.py       runs a benchmark, shows the progress and writes the report
    trial_run.py       does that for a load test with targets
    question_files.py  reads the files of ``bench checks``
"""
