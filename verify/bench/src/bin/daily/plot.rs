//! The plot of the time to meet against the number of members.

use anyhow::Result;
use plotters::prelude::*;
use std::path::Path;

const SIZE: (u32, u32) = (720, 400);

/// Writes one line for each system, from points of members and seconds, as SVG.
pub fn draw(path: &Path, systems: &[(&str, Vec<(f64, f64)>)]) -> Result<()> {
    let points = systems.iter().flat_map(|(_, points)| points);
    let (members_max, seconds_max) =
        points.fold((1.0_f64, 0.1_f64), |most, at| (most.0.max(at.0), most.1.max(at.1)));

    let area = SVGBackend::new(path, SIZE).into_drawing_area();
    area.fill(&WHITE)?;
    let mut chart = ChartBuilder::on(&area)
        .caption("All start together, until each lists all", ("sans-serif", 20))
        .margin(12)
        .x_label_area_size(40)
        .y_label_area_size(50)
        .build_cartesian_2d(0.0..members_max * 1.05, 0.0..seconds_max * 1.1)?;

    let whole = |members: &f64| format!("{members:.0}");
    chart
        .configure_mesh()
        .x_desc("members")
        .y_desc("seconds")
        .x_label_formatter(&whole)
        .light_line_style(WHITE)
        .draw()?;

    for ((name, points), colour) in systems.iter().zip([BLUE, RED]) {
        let legend = move |(x, y)| PathElement::new([(x, y), (x + 18, y)], colour.stroke_width(2));
        chart
            .draw_series(LineSeries::new(points.iter().copied(), colour.stroke_width(2)))?
            .label(*name)
            .legend(legend);
        chart.draw_series(points.iter().map(|at| Circle::new(*at, 3, colour.filled())))?;
    }

    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperLeft)
        .background_style(WHITE)
        .draw()?;
    Ok(area.present()?)
}
