"""The program under a lock: worker.py default|catch|own-group LAST

It reports on descriptor 9. Signal LAST asks it to report all that it has got, and to exit with 7.
"""
import os, signal, sys

mode, last = sys.argv[1], signal.Signals[sys.argv[2]]
if mode == "own-group":
    os.setpgid(0, 0)
if mode == "default":
    # Python's own handler would delay the end.
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    wanted = {last}
else:
    wanted = {signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
os.write(9, b"%d\n" % os.getpid())
while (got := signal.Signals(signal.sigwait(wanted))) != last:
    os.write(9, got.name[3:].encode() + b"\n")
for got in signal.sigpending():
    os.write(9, signal.Signals(got).name[3:].encode() + b"\n")
os.write(9, b"exits\n")
os._exit(7)
