/// Waits until this node has applied the entry `written`, which a command has returned on any node.
async fn newest_since(
    node: &Replicated<Feed>,
    written: LogIndex,
) -> Result<Option<(u64, String)>, Box<dyn Error>> {
    let mut seen = node.applied();
    while seen < written {
        seen = node.changed(seen).await?;
    }
    Ok(node.peeking(|feed| feed.0.back().cloned()).await?)
}
