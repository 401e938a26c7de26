//! A macro for enums whose variants have one description for both the documentation and log output,
//! so that the two cannot diverge.

/// Declares an enum without data. The text of a variant is its documentation and its `Display`.
macro_rules! in_words {
    ($($(#[$attribute:meta])* $name:ident { $($variant:ident => $words:literal,)+ })+) => {
        $(
            $(#[$attribute])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
            pub enum $name {
                $(#[doc = $words] $variant,)+
            }

            impl core::fmt::Display for $name {
                fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                    f.pad(match self {
                        $($name::$variant => $words,)+
                    })
                }
            }
        )+
    };
}
pub(crate) use in_words;

#[cfg(test)]
mod tests {
    use alloc::format;

    use crate::message::MessageKind;
    use crate::report::DropReason;
    use crate::state::RoleKind;

    #[test]
    fn words_fill_a_column_and_messages_have_the_papers_names() {
        assert_eq!(format!("{:>9}|", RoleKind::Leader), "   leader|");
        assert_eq!(format!("{}", DropReason::Stale), "it is late or repeated");
        assert_eq!(format!("{}", MessageKind::TimeoutNow), "TimeoutNow");
    }
}
