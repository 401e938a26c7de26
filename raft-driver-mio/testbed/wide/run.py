#!/usr/bin/env python3
"""Times the features of the `raft` binary on a small input and on one ten times as large, beside Valkey: run.py RAFT [PART...]

  commands      the server's CPU time for each command of the store, on one node
  delivery      the time until a waiting client learns of a change, on three nodes
  subcommands   the elapsed time of each subcommand, on three nodes

It needs Linux, valkey-server, valkey-cli and valkey-benchmark, and takes about five minutes. Valkey syncs every write. Each figure is the
median of ROUNDS measurements (3 by default), for which the servers take turns.
"""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from harness.checks import need, require

from wide import commands, delivery, subcommands

PARTS = {"commands": commands.measure, "delivery": delivery.measure, "subcommands": subcommands.measure}


def main() -> None:
    require(len(sys.argv) > 1 and set(sys.argv[2:]) <= PARTS.keys(), __doc__)
    need("valkey-server", "valkey-cli", "valkey-benchmark")
    for part in sys.argv[2:] or PARTS:
        PARTS[part](str(Path(sys.argv[1]).resolve()))


if __name__ == "__main__":
    main()
