//! Clipped drawing: no text can leave its area, whatever it contains.

use crate::render::text::cut;
use chinwag_base::HealthKind;
use ratatui::buffer::Buffer;
use ratatui::layout::{Alignment, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::Widget as _;

/// The smallest terminal width at which the phi-accrual value and the round-trip time are shown, and the
/// lists are side by side.
pub(super) const WIDE_LAYOUT_COLUMNS: usize = 110;
pub(super) const COLUMN_GAP: usize = 2;

/// The colours that a terminal has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Palette {
    /// No colours: only glyphs and words show the states.
    None,
    /// The terminal's sixteen ANSI colours.
    Terminal,
    /// 24-bit colours, so that bars have the same colours as on the web page.
    True,
}

impl Palette {
    /// Detects the palette of the terminal on standard output.
    pub(crate) fn of_terminal(has_color: bool) -> Palette {
        let is_true =
            || std::env::var("COLORTERM").is_ok_and(|term| ["truecolor", "24bit"].contains(&term.as_str()));
        match has_color {
            false => Palette::None,
            true if is_true() => Palette::True,
            true => Palette::Terminal,
        }
    }

    /// Returns the text style for a member's state.
    /// In sync has no colour, so that the other states stand out.
    pub(crate) fn word(self, kind: HealthKind) -> Style {
        let color = match kind {
            _ if self == Palette::None => return Style::new(),
            HealthKind::Behind => Color::Blue,
            HealthKind::Suspect => Color::Yellow,
            HealthKind::Down => Color::Red,
            _ => return FAINT,
        };
        Style::new().fg(color)
    }

    fn bar(self, kind: HealthKind) -> Style {
        let style = match self {
            Palette::None => return Style::new(),
            Palette::Terminal if kind == HealthKind::InSync => Style::new().fg(Color::Green),
            Palette::Terminal => self.word(kind),
            Palette::True => Style::new().fg(true_color(kind)),
        };
        if kind == HealthKind::Indirect { style.add_modifier(Modifier::DIM) } else { style }
    }

    /// Renders health samples as a strip: a row of bar characters, one for each sample.
    pub(crate) fn strip(self, samples: impl IntoIterator<Item = HealthKind>) -> Vec<Span<'static>> {
        let mut spans: Vec<(HealthKind, String)> = Vec::new();
        for kind in samples {
            match spans.last_mut() {
                Some((last, text)) if *last == kind => text.push(glyph(kind)),
                _ => spans.push((kind, glyph(kind).into())),
            }
        }
        spans.into_iter().map(|(kind, text)| Span::styled(text, self.bar(kind))).collect()
    }
}

/// Returns the bar character for a member's health. A higher bar means a healthier member.
const fn glyph(kind: HealthKind) -> char {
    match kind {
        HealthKind::Blank => ' ',
        HealthKind::Asleep => 'z',
        HealthKind::Stopped => '·',
        HealthKind::Indirect | HealthKind::InSync => '▇',
        HealthKind::Behind => '▆',
        HealthKind::Silent => '░',
        HealthKind::Suspect => '▄',
        HealthKind::Unreachable => '▂',
        HealthKind::Down => '▁',
    }
}

/// The web page's colour of a state. Each is visible on light and on dark backgrounds.
const fn true_color(kind: HealthKind) -> Color {
    match kind {
        HealthKind::Blank => Color::Rgb(0xe4, 0xe7, 0xea),
        HealthKind::Asleep | HealthKind::Stopped | HealthKind::Silent | HealthKind::Unreachable => {
            Color::Rgb(0x7d, 0x85, 0x90)
        }
        HealthKind::Indirect | HealthKind::InSync => Color::Rgb(0x3f, 0x9d, 0x84),
        HealthKind::Behind => Color::Rgb(0x3a, 0x78, 0xd4),
        HealthKind::Suspect => Color::Rgb(0xc2, 0x7c, 0x00),
        HealthKind::Down => Color::Rgb(0xc2, 0x34, 0x1a),
    }
}

/// The style of secondary text.
pub(crate) const FAINT: Style = Style::new().add_modifier(Modifier::DIM);
/// The style of names and headings.
pub(crate) const BOLD: Style = Style::new().add_modifier(Modifier::BOLD);

/// The area of the terminal buffer into which a frame is drawn.
pub(crate) struct Canvas<'a> {
    buffer: &'a mut Buffer,
    area: Rect,
    pub(crate) palette: Palette,
}

impl<'a> Canvas<'a> {
    pub(crate) fn new(buffer: &'a mut Buffer, area: Rect, palette: Palette) -> Self {
        Canvas { buffer, area, palette }
    }

    pub(crate) fn width(&self) -> usize {
        self.area.width.into()
    }

    pub(crate) fn height(&self) -> usize {
        self.area.height.into()
    }

    /// Draws `text` at column `x` of line `y`, clipped to `width` columns.
    pub(crate) fn put<'t>(&mut self, x: usize, y: usize, width: usize, text: impl Into<Line<'t>>) {
        self.draw(x, y, width, text.into());
    }

    /// Like [`Self::put`], aligned right.
    pub(crate) fn put_right<'t>(&mut self, x: usize, y: usize, width: usize, text: impl Into<Line<'t>>) {
        self.draw(x, y, width, text.into().alignment(Alignment::Right));
    }

    fn draw(&mut self, x: usize, y: usize, width: usize, line: Line<'_>) {
        if x >= self.width() || y >= self.height() {
            return;
        }
        let width = width.min(self.width() - x);
        let cell = |n: usize| u16::try_from(n).unwrap_or(u16::MAX);
        let place = Rect::new(self.area.x + cell(x), self.area.y + cell(y), cell(width), 1);
        line.render(place, self.buffer);
    }
}

/// Text in lines of at most `width` columns, broken between words.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let words = Vec::from_iter(text.split_whitespace().map(|word| cut(word, width)));
    if words.is_empty() { Vec::new() } else { chinwag_api::columns::wrap(&words, width, 0) }
}

/// The most lines for a wrapped heading, and also for the details below it.
const SENTENCE_LINES_MAX: usize = 4;

/// Draws a bold heading and a faint line of details, wrapped, from line `y`. Returns the first free line.
pub(super) fn sentence(canvas: &mut Canvas<'_>, y: usize, heading: &str, line: &str) -> usize {
    let width = canvas.width();
    let heading = wrap(heading, width).into_iter().map(|text| Line::styled(text, BOLD));
    let line = wrap(line, width).into_iter().map(|text| Line::styled(text, FAINT));
    let lines: Vec<Line<'_>> =
        heading.take(SENTENCE_LINES_MAX).chain(line.take(SENTENCE_LINES_MAX)).collect();
    let end = y + lines.len();
    for (n, line) in lines.into_iter().enumerate() {
        canvas.put(0, y + n, width, line);
    }
    end
}
