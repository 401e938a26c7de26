//! Renders a timeline as a self-contained HTML page, which works offline.

use super::Timeline;

const PAGE: &str = include_str!("../view/page.html");
const STYLE: &str = include_str!("../view/style.css");
/// In the order of execution.
const SCRIPTS: [&str; 8] = [
    include_str!("../view/model.js"),
    include_str!("../view/lanes.js"),
    include_str!("../view/log.js"),
    include_str!("../view/draw.js"),
    include_str!("../view/panel.js"),
    include_str!("../view/controls.js"),
    include_str!("../view/view.js"),
    include_str!("../view/start.js"),
];

impl Timeline {
    /// Renders the timeline as a self-contained, interactive HTML page.
    pub fn page(&self) -> String {
        let title = self.header.title.as_deref().unwrap_or("A run of Raft");
        // Substitute in a single pass, so that text from the user is never searched for
        // placeholders.
        let mut parts = PAGE.split("{{");
        let mut page = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once("}}") {
                Some(("title", rest)) => page.extend([&escaped(title), rest]),
                Some(("style", rest)) => page.extend([STYLE, rest]),
                Some(("scripts", rest)) => page.extend([&SCRIPTS.concat(), rest]),
                Some(("timeline", rest)) => page.extend([&self.json(), rest]),
                _ => page.extend(["{{", part]),
            }
        }
        page
    }

    /// The timeline as JSON. Every `<` is escaped, so the text can be embedded in an HTML page.
    pub fn json(&self) -> String {
        // A timeline contains only types that JSON can represent.
        let json = serde_json::to_string(self).unwrap_or_default();
        json.replace('<', "\\u003c")
    }
}

/// Escapes text for HTML and SVG.
pub(super) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
