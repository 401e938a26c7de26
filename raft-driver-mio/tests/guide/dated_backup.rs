use std::path::PathBuf;
use std::time::SystemTime;

use raft_driver_mio::BackupError;

fn back_up(shop: &Replicated<Shop>, folder: &std::path::Path) -> Result<PathBuf, BackupError> {
    let now = humantime::format_rfc3339_seconds(SystemTime::now());
    // Some file systems allow no colon in a name.
    let path = folder.join(format!("shop-{now}-{}.backup", shop.id()).replace(':', ""));
    shop.backup(&path)?;
    Ok(path)
}
