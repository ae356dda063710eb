"""Prints the signals received and their counts, after a delay that starts with the first signal."""

import contextlib
import os
import signal
import time

SETTLE_SECONDS = 0.7

reader, wake = os.pipe()
os.set_blocking(reader, True)
os.set_blocking(wake, False)
signal.set_wakeup_fd(wake)  # one byte for each signal
for name in ("HUP", "INT", "QUIT", "TERM", "USR1", "USR2", "WINCH"):
    signal.signal(getattr(signal, "SIG" + name), lambda *_: None)
with open("up", "w") as up:
    print(os.getpid(), file=up)
signals = os.read(reader, 1)
time.sleep(SETTLE_SECONDS)
os.set_blocking(reader, False)
with contextlib.suppress(BlockingIOError):
    signals += os.read(reader, 99)
print("=heard", *[signal.Signals(it).name for it in signals], flush=True)
