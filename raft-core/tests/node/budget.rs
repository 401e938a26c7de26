fn share_budget<T>(nodes: &mut [Node<T>], budget: usize) {
    for node in nodes.iter_mut() {
        node.trim_log(budget);
    }
    let mut total: usize = nodes.iter().map(Node::log_bytes).sum();
    let mut largest_first = Vec::from_iter(nodes);
    largest_first.sort_by_key(|node| Reverse(node.log_bytes()));
    for node in largest_first {
        if total <= budget {
            break;
        }
        let before = node.log_bytes();
        node.trim_log(before.saturating_sub(total - budget));
        total -= before - node.log_bytes();
    }
}
