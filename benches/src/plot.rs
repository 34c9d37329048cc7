//! Draws figures as horizontal bars, in SVG.

use crate::table::number;

const WIDTH: usize = 640;
/// Where the bars begin, and the length of the longest one in each group.
const LEFT: usize = 165;
const LONGEST: f64 = 360.0;
const LINE: usize = 20;
/// A picture cannot read the theme of its page, so it has its own background.
const STYLE: &str = "text{font:13px system-ui,sans-serif;fill:#1f2328}.title{font-weight:600}\
.back{fill:#fff}.own{fill:#2563c9}.peer{fill:#9aa4b1}\
@media(prefers-color-scheme:dark){text{fill:#e6edf3}.back{fill:#161b22}.own{fill:#6ea8ff}.peer{fill:#6e7887}}";

/// Figures with the same unit.
pub(crate) struct Group {
    pub(crate) title: String,
    pub(crate) bars: Vec<Bar>,
}

pub(crate) struct Bar {
    pub(crate) label: String,
    /// Its first number gives the length.
    pub(crate) figure: String,
    pub(crate) is_peer: bool,
}

/// Each group has its own scale, which begins at zero.
pub(crate) fn svg(groups: &[Group]) -> String {
    let (mut shapes, mut y) = (String::new(), 0);
    for Group { title, bars } in groups {
        y += LINE * 3 / 2;
        let title = escape(&title.replace('`', ""));
        shapes += &format!("<text class=\"title\" x=\"12\" y=\"{y}\">{title}</text>\n");
        let value = |bar: &Bar| number(&bar.figure).unwrap_or(0.0);
        let most = bars.iter().map(value).fold(f64::MIN_POSITIVE, f64::max);
        for bar in bars {
            y += LINE;
            let length = (value(bar) / most * LONGEST).ceil() as usize;
            let (label, figure) = (escape(&bar.label), escape(&bar.figure));
            let class = if bar.is_peer { "peer" } else { "own" };
            let (before, top, after) = (LEFT - 8, y - 12, LEFT + length + 6);
            shapes += &format!(
                "<text x=\"{before}\" y=\"{y}\" text-anchor=\"end\">{label}</text>\
                 <rect class=\"{class}\" x=\"{LEFT}\" y=\"{top}\" width=\"{length}\" height=\"15\" rx=\"2\"/>\
                 <text x=\"{after}\" y=\"{y}\">{figure}</text>\n"
            );
        }
    }
    let height = y + LINE;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" viewBox=\"0 0 {WIDTH} {height}\">\n\
         <style>{STYLE}</style>\n<rect class=\"back\" width=\"100%\" height=\"100%\" rx=\"6\"/>\n{shapes}</svg>\n"
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_and_text_stays_text() {
        let bar = |figure: &str| Bar {
            label: "a <b> & c".to_owned(),
            figure: figure.to_owned(),
            is_peer: false,
        };
        let bars = ["4,000/s", "1,000/s", "does not continue"].map(bar).into();
        let title = String::new();
        let picture = svg(&[Group { title, bars }]);
        let widths = picture.split("\" height=\"15\"");
        let widths = Vec::from_iter(widths.filter_map(|it| it.rsplit_once("width=\"")));
        assert_eq!(
            Vec::from_iter(widths.iter().map(|it| it.1)),
            ["360", "90", "0"]
        );
        assert!(picture.contains("a &lt;b> &amp; c"));
    }
}
