//! Optional terminal colours. The output has the same meaning without them.

use anstyle::{AnsiColor, Style};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Paint {
    pub colour: bool,
}

impl Paint {
    fn with(self, style: Style, text: &str) -> String {
        if self.colour { format!("{style}{text}{style:#}") } else { text.to_owned() }
    }

    /// Styles an addition (green).
    pub fn added(self, text: &str) -> String {
        self.with(AnsiColor::Green.on_default(), text)
    }

    /// Styles a change (yellow).
    pub fn changed(self, text: &str) -> String {
        self.with(AnsiColor::Yellow.on_default(), text)
    }

    /// Styles a deletion or a refusal (red).
    pub fn removed(self, text: &str) -> String {
        self.with(AnsiColor::Red.on_default(), text)
    }

    /// Styles the labels at the start of lines that call for attention.
    pub fn labels(self, text: &str) -> String {
        let line = |line: &str| {
            let mut labels =
                ["Warning:", "Problem:", "Next:", "Not stable:", "Unfinished upgrade:"].into_iter();
            match labels.find(|label| line.trim_start().starts_with(label)) {
                Some(label) => line.replacen(label, &self.changed(label), 1),
                None => line.to_owned(),
            }
        };
        text.split_inclusive('\n').map(line).collect()
    }

    /// Styles the most important text (bold).
    pub fn strong(self, text: &str) -> String {
        self.with(Style::new().bold(), text)
    }

    /// Styles secondary text (dimmed).
    pub fn faint(self, text: &str) -> String {
        self.with(Style::new().dimmed(), text)
    }
}
