import signal
import sys

from scripts.lib.mutate.cli import main

if "--list" in sys.argv:  # end quietly in `--list | head`
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
main()
