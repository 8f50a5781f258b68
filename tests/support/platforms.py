"""Code that runs ``ringward`` without what some platforms lack; for ``code=`` and ``program=``."""

from tests.support.programs import RINGWARD

WITHOUT_CEL = f"import sys; sys.modules['cel_expr_python'] = None; {RINGWARD}"

WITHOUT_UNIX = f"""
import asyncio, os, select, shutil, signal, socket, sys, tempfile, time, warnings

sys.modules.update(dict.fromkeys("fcntl grp pwd readline resource termios uvloop ringward._native".split()))
for holder, names in {{
    os: '''chown fchmod fchown fork geteuid getgid getuid killpg nice pread register_at_fork sched_getaffinity setsid
        sysconf uname O_CLOEXEC O_DIRECTORY O_NOFOLLOW O_NONBLOCK''',
    select: "poll",
    signal: "SIGALRM SIGCONT SIGHUP SIGKILL SIGPIPE SIGSTOP SIGUSR1 alarm setitimer siginterrupt",
    socket: "SO_REUSEPORT TCP_INFO TCP_USER_TIMEOUT",
    time: "CLOCK_BOOTTIME clock_gettime tzset",
    asyncio.SelectorEventLoop: "add_signal_handler",
}}.items():
    for name in names.split():
        if hasattr(holder, name):
            delattr(holder, name)
os.process_cpu_count = os.cpu_count  # as on Windows; that of Linux calls sched_getaffinity
warnings.filterwarnings("error", category=EncodingWarning, module="ringward")
{RINGWARD}
"""
"""As on Windows. With PYTHONWARNDEFAULTENCODING, opening a file in the locale's encoding fails too."""
