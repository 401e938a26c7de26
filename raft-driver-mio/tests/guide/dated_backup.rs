use std::path::PathBuf;

use raft_driver_mio::BackupError;

fn back_up(shop: &Replicated<Shop>, folder: &std::path::Path) -> Result<PathBuf, BackupError> {
    let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H%M%SZ");
    let path = folder.join(format!("shop-{now}-{}.backup", shop.id()));
    shop.backup(&path)?;
    Ok(path)
}
