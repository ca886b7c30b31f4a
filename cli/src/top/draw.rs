//! Draws a frame: the summary, then the members, then the lists of incidents and writes if they fit.

mod canvas;
mod details;
mod lists;
mod overview;

use super::model::{Model, Screen, short};
pub(crate) use canvas::Palette;
use canvas::{BOLD, Canvas, FAINT};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Span;

/// Frames with fewer lines omit the title bar and the key hints.
const COMPACT_HEIGHT: usize = 8;

/// Draws the current screen. Returns the number of seconds that one column of the health strip covers.
pub(crate) fn draw(model: &Model, with_keys: bool, palette: Palette, area: Rect, buffer: &mut Buffer) -> u64 {
    let mut canvas = Canvas::new(buffer, area, palette);
    let is_compact = canvas.height() < COMPACT_HEIGHT;
    let first = if is_compact { 0 } else { draw_title_bar(&mut canvas, model) };
    let last = if is_compact || !with_keys { canvas.height() } else { draw_key_bindings(&mut canvas, model) };
    match &model.screen {
        Screen::Overview => return overview::draw(&mut canvas, model, first, last),
        Screen::Evidence(_) => details::evidence(&mut canvas, model, first, last),
        Screen::Keys { selected, is_open } => {
            details::keys(&mut canvas, model, *selected, *is_open, first, last)
        }
        Screen::Reach => details::reach(&mut canvas, model, first, last),
        Screen::Help => details::help(&mut canvas, first, last),
    }
    model.column_s
}

/// Draws the title bar: the overlay, the daemon's name, the traffic and the time.
/// Returns the first free line.
fn draw_title_bar(canvas: &mut Canvas<'_>, model: &Model) -> usize {
    let width = canvas.width();
    let name = short(&model.status.name);
    let overlay =
        model.status.overlay.as_ref().map_or("no overlay".to_owned(), |o| short(&o.name.to_string()));
    let rate = |bytes: Option<f64>| format!("{:.1}", bytes.unwrap_or_default() / 1024.0);
    let gossip = &model.status.gossip;
    let traffic = format!("in {}  out {} KiB/s  ", rate(gossip.in_bytes_per_s), rate(gossip.out_bytes_per_s));
    let paused = if model.is_paused { "paused  " } else { "" };
    let traffic = if width < 70 || model.past().is_some() { String::new() } else { traffic };
    let right = format!("{paused}{traffic}{}", model.time());
    let available = width.saturating_sub(right.len() + 2);
    canvas.put(
        0,
        0,
        available,
        vec![Span::styled(overlay, BOLD), Span::styled(format!("  as {name} sees it"), FAINT)],
    );
    canvas.put_right(0, 0, width, Span::styled(right, FAINT));
    2
}

/// Draws the key bindings of the current screen in the last line. Returns the index of that line.
fn draw_key_bindings(canvas: &mut Canvas<'_>, model: &Model) -> usize {
    let last = canvas.height() - 1;
    let text = match &model.screen {
        _ if model.is_typing => format!("filter: {}_   ⏎ keep  esc clear", model.filter),
        Screen::Overview if !model.filter.is_empty() => {
            format!("filter: {}   esc clear  ? help  q quit", model.filter)
        }
        Screen::Overview if model.at.is_some() => "←→ time  esc now  ? help  q quit".into(),
        Screen::Overview if canvas.width() >= 78 => {
            "↑↓ choose  ⏎ why  k keys  r reach  ←→ time  s sort  p pause  ? help  q quit".into()
        }
        Screen::Overview => "⏎ why  k keys  r reach  ? help  q quit".into(),
        Screen::Keys { is_open: false, .. } => "↑↓ choose  ⏎ open  esc back  q quit".into(),
        Screen::Reach => "r again  esc back  q quit".into(),
        _ => "esc back  q quit".into(),
    };
    canvas.put(0, last, canvas.width(), Span::styled(text, FAINT));
    last - 1
}
