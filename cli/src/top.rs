//! `chinwag top`: the state of the overlay in a terminal, as one daemon sees it.
//!
//! [`fetch`] fetches, [`model`] decides what is shown, and [`draw`] draws it into a buffer.
//! Only this file uses the terminal.

mod draw;
mod fetch;
mod model;
#[cfg(test)]
mod tests;
mod timeline;

use crate::context::Context;
use crate::exit::Abort;
use crate::process::StopSignals;
use crate::render::output::Output;
use crate::render::time::now_unix_ms;
use crate::select::Selection;
use anstyle::AnsiColor;
use chinwag_api::{Exit, Failure, Kind};
use draw::{Palette, draw};
use fetch::{Detail, DetailRequest, Replies, detail, replies};
use jiff::tz::TimeZone;
use model::{Action, Model};
use ratatui::DefaultTerminal;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{self, Event, KeyEventKind};
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Span;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

/// The interval at which the daemon's data is fetched again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The size of a frame that goes to a file or a pipe.
const DEFAULT_FRAME_SIZE: (u16, u16) = (120, 40);
/// The lines that `--once` reserves for the lists of incidents and writes.
const LIST_LINES: u16 = 12;

enum LoopEvent {
    Key(Event),
    Replies(Box<Result<Replies, Failure>>),
    Detail(DetailRequest, Box<Result<Detail, Failure>>),
}

async fn fetch_initial_model(context: &Context) -> Result<Model, Failure> {
    let first = replies(&context.client()?, None).await?;
    Ok(Model::new(first, now_unix_ms() / 1_000, TimeZone::system()))
}

/// Prints a single frame. The exit code is 0 if all members agree or a healthy member is alone,
/// and 1 otherwise.
pub(crate) async fn once(context: &mut Context) -> Result<Exit, Abort> {
    let model = fetch_initial_model(context).await?;
    let status = &model.status;
    let is_alone = status.healthy && status.overlay.is_some() && status.members.online() == 1;
    let exit = if is_alone || model.summary().is_agreed { Exit::Yes } else { Exit::No };
    let (width, height) = match context.out.is_terminal() {
        true => ratatui::crossterm::terminal::size().unwrap_or(DEFAULT_FRAME_SIZE),
        false => DEFAULT_FRAME_SIZE,
    };
    // All members are shown, whatever the height of the terminal.
    let rows = u16::try_from(model.rows().0.len()).unwrap_or(u16::MAX);
    let height = height.max(rows.saturating_add(LIST_LINES + 10)).min(u16::MAX / width.max(1));
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    let palette = Palette::of_terminal(context.out.has_color());
    draw(&model, false, palette, buffer.area, &mut buffer);
    print(&mut context.out, &buffer)?;
    Ok(exit)
}

/// Shows the overlay until the user quits.
pub(crate) async fn run(context: &mut Context) -> Result<Exit, Abort> {
    if !context.out.is_terminal() {
        let failure = Failure::new(Kind::BadRequest, "standard output is not a terminal");
        return Err(failure.hint("chinwag top --once").into());
    }
    let model = fetch_initial_model(context).await?;
    let palette = Palette::of_terminal(context.out.has_color());
    // This also restores the terminal when the program panics.
    let mut terminal = ratatui::try_init()?;
    let selection = &context.selection;
    let result = selection.in_same_overlay(watch(&mut terminal, selection, model, palette)).await;
    ratatui::try_restore()?;
    result
}

async fn watch(
    terminal: &mut DefaultTerminal,
    selection: &Selection,
    mut model: Model,
    palette: Palette,
) -> Result<Exit, Abort> {
    let (sender, mut events) = mpsc::channel(64);
    spawn_key_reader(sender.clone());
    let mut stop = StopSignals::new()?;
    let mut tick = interval(REFRESH_INTERVAL);
    // After a pause of the process, the missed ticks would otherwise all fire at once.
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);

    // Requests run in tasks, so that a slow daemon never delays a key. Only one of each kind runs at a time,
    // so that they do not pile up.
    let mut is_fetching = false;
    let mut is_fetching_detail = false;

    loop {
        terminal.draw(|frame| {
            let area = frame.area();
            model.column_s = draw(&model, true, palette, area, frame.buffer_mut());
        })?;

        let mut action = Action::Draw;
        tokio::select! {
            event = events.recv() => match event {
                // Windows reports the release of a key too, which would act twice.
                Some(LoopEvent::Key(Event::Key(key))) if key.kind != KeyEventKind::Release => action = model.press(key),
                Some(LoopEvent::Replies(replies)) => {
                    is_fetching = false;
                    model.update(*replies, now_unix_ms() / 1_000);
                }
                Some(LoopEvent::Detail(request, detail)) => {
                    is_fetching_detail = false;
                    // If the user has changed the screen meanwhile, this asks for another fetch.
                    action = model.set_detail(&request, *detail);
                }
                // Any other event, such as a new size of the terminal, needs only the next draw.
                _ => {}
            },
            _ = tick.tick() => {
                if !is_fetching && !model.is_paused {
                    is_fetching = true;
                    spawn_refresh(selection, &model, &sender);
                }
                if model.is_outdated() {
                    action = Action::Fetch;
                }
            }
            () = stop.wait() => return Ok(Exit::Interrupted),
        }

        if matches!(action, Action::Quit) {
            return Ok(Exit::Yes);
        }
        if matches!(action, Action::Fetch)
            && !is_fetching_detail
            && let Some(request) = model.request()
        {
            is_fetching_detail = true;
            spawn_detail_request(selection, request, &sender);
        }
    }
}

fn spawn_key_reader(keys: mpsc::Sender<LoopEvent>) {
    // Reading a key blocks, so it has its own thread.
    // The thread ends with the process, or when the channel closes.
    std::thread::spawn(move || {
        while let Ok(event) = event::read() {
            if keys.blocking_send(LoopEvent::Key(event)).is_err() {
                return;
            }
        }
    });
}

fn spawn_refresh(selection: &Selection, model: &Model, sender: &mpsc::Sender<LoopEvent>) {
    let client = selection.client();
    let after = model.timeline.history_cursor();
    let sender = sender.clone();
    tokio::spawn(async move {
        let replies = async { replies(&client?, after).await }.await;
        let _ = sender.send(LoopEvent::Replies(Box::new(replies))).await;
    });
}

fn spawn_detail_request(selection: &Selection, request: DetailRequest, sender: &mpsc::Sender<LoopEvent>) {
    let client = selection.client();
    let sender = sender.clone();
    tokio::spawn(async move {
        let detail = async { detail(&client?, &request).await }.await;
        let _ = sender.send(LoopEvent::Detail(request, Box::new(detail))).await;
    });
}

/// Prints a frame without the spaces and the blank lines at its ends.
fn print(out: &mut Output, buffer: &Buffer) -> std::io::Result<()> {
    let mut text = String::new();
    for row in buffer.content.chunks(usize::from(buffer.area.width.max(1))) {
        let mut line = String::new();
        let mut style = anstyle::Style::new();
        let end = row.iter().rposition(|cell| cell.symbol() != " ").map_or(0, |last| last + 1);
        // A wide character covers the cells that follow it.
        let mut covered = 0;
        for cell in &row[..end] {
            if covered > 0 {
                covered -= 1;
                continue;
            }

            covered = Span::raw(cell.symbol()).width().saturating_sub(1);
            let next = if out.has_color() { to_ansi_style(cell.style()) } else { anstyle::Style::new() };
            if next != style {
                line += &format!("{style:#}{next}");
                style = next;
            }
            line += cell.symbol();
        }
        text += &format!("{line}{style:#}\n");
    }
    out.raw(format!("{}\n", text.trim_end()).as_bytes())
}

/// The escape codes of a style.
fn to_ansi_style(style: Style) -> anstyle::Style {
    let color: Option<anstyle::Color> = match style.fg {
        Some(Color::Rgb(r, g, b)) => Some(anstyle::RgbColor(r, g, b).into()),
        Some(Color::Red) => Some(AnsiColor::Red.into()),
        Some(Color::Green) => Some(AnsiColor::Green.into()),
        Some(Color::Yellow) => Some(AnsiColor::Yellow.into()),
        Some(Color::Blue) => Some(AnsiColor::Blue.into()),
        _ => None,
    };
    let mut ansi = anstyle::Style::new().fg_color(color);
    let has = |modifier| style.add_modifier.contains(modifier);
    if has(Modifier::BOLD) {
        ansi = ansi.bold();
    }
    if has(Modifier::DIM) {
        ansi = ansi.dimmed();
    }
    ansi
}
