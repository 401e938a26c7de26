"""What `clients` and `retries` share: members that also answer as Sentinel, and the installation of two libraries."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.members import Members

SENTINEL = 27379
INSTALL_REDIS_PY = [sys.executable, "-m", "pip", "install", "-q", "--root-user-action=ignore", "--target=.", "redis"]
BUILD_REDIS_RS = ["cargo", "build", "-q", "--target-dir=target"]
MANIFEST = """
package = { name = "client", edition = "2024" }
bin = [{ name = "client", path = "client.rs" }]
dependencies.redis = { version = "1", default-features = false, features = ["sentinel"] }
"""


class Sentinels(Members):
    def arguments(self, member: int) -> list[str]:
        addresses = ",".join(f"{node}={self.address(node)}" for node in self.initial_nodes)
        return [*super().arguments(member), f"--kv-sentinel={self.host(member)}:{SENTINEL}", f"--kv-address={addresses}"]
