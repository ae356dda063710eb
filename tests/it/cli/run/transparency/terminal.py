"""Drives an interactive shell on a pseudo-terminal.

`see TEXT` waits until TEXT is displayed. `type TEXT` types TEXT, with `\\n` for Enter and `\\x03` for Ctrl-C.

For each line that a test command writes with `=`, prints the part from the `=` onward. Echoed input is ignored.
"""

import os
import pty
import re
import select
import signal
import sys
import time

TIMEOUT_SECONDS = 30

pid, terminal = pty.fork()
if pid == 0:
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, and child processes would inherit that.
    os.environ.update(PS1="$ ", TERM="xterm", LESS="", HISTFILE="/dev/null")
    os.execvp("bash", ["bash", "--norc", "--noprofile", "-i"])

pending = ""  # output since the last match
everything = ""


def read(seconds):
    """Reads terminal output for up to `seconds`, and returns whether there was any."""
    global pending, everything
    if not select.select([terminal], [], [], seconds)[0]:
        return False
    try:
        text = os.read(terminal, 65536).decode(errors="replace")
    except OSError:
        return False
    pending += text
    everything += text
    return True


def see(text):
    """Waits until the given text is displayed."""
    global pending
    end = time.monotonic() + TIMEOUT_SECONDS
    while text not in pending:
        if time.monotonic() > end:
            print(f"never saw {text!r} in {everything!r}")
            os.kill(pid, signal.SIGKILL)
            sys.exit(1)
        read(0.1)
    pending = pending.split(text, 1)[1]


def settle():
    """Reads until the output stops, or for one second, because some programs redraw continuously."""
    end = time.monotonic() + 1
    while read(0.3) and time.monotonic() < end:
        pass


see("$ ")
for line in sys.stdin:
    verb, text = line.rstrip("\n").split(" ", 1)
    if verb == "see":
        see(text)
    else:
        settle()  # Earlier input has been consumed.
        keys = re.sub(r"\\x(..)", lambda it: chr(int(it[1], 16)), text.replace("\\n", "\r"))
        os.write(terminal, keys.encode())
settle()
plain = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", everything)
lines = plain.replace("\r", "\n").split("\n")
# A key may be echoed in front.
results = [re.sub(r"^\^[A-Z\\]", "", line) for line in lines]
print(*[result for result in results if result.startswith("=")], sep="\n")
os.close(terminal)
