//! The first part of the page: the verdicts on the user's layout and workflows, with their curves.

use std::fmt::{Result, Write};

use meson_protocol::curves::Point;

use super::markup::escape;
use super::verdicts::{
    LAYOUT_HEAD, MISTAKE, Note, STEP_HEAD, layout_notes, layout_rows, notes, runs_of, step_rows,
};
use crate::history::verdicts::{Plot, Verdicts};

const WIDTH: f64 = 420.0;
const HEIGHT: f64 = 190.0;
/// The room for the labels of the axes.
const LEFT: f64 = 62.0;
const MARGIN: f64 = 18.0;

pub(super) fn write(page: &mut String, verdicts: &Verdicts) -> Result {
    if !verdicts.layout.is_empty() {
        page.push_str("<h2>Your layout</h2>");
        write_notes(page, &layout_notes(verdicts))?;
        write_table(page, LAYOUT_HEAD, layout_rows(&verdicts.layout))?;
    }
    for workflow in &verdicts.workflows {
        write!(
            page,
            "<h2>{} <small>{}</small></h2>",
            escape(&workflow.name),
            runs_of(workflow)
        )?;
        let notes = notes(workflow);
        let (findings, facts) = notes.split_at(workflow.mistakes.len() + workflow.doubts.0.len());
        write_notes(page, findings)?;
        page.push_str("<div class=\"beside\">");
        write_table(page, STEP_HEAD, step_rows(workflow))?;
        workflow
            .plots
            .iter()
            .try_for_each(|it| write_plot(page, it))?;
        page.push_str("</div>");
        write_notes(page, facts)?;
    }
    Ok(())
}

fn write_notes(page: &mut String, notes: &[Note]) -> Result {
    for Note {
        label,
        text,
        advice,
    } in notes
    {
        let class = if *label == MISTAKE {
            "mistake"
        } else {
            "doubt"
        };
        let (first, rest) = label.split_at(1);
        write!(
            page,
            "<p class=\"{class}\"><b>{}{}:</b> {}",
            first.to_uppercase(),
            rest.to_lowercase(),
            escape(text)
        )?;
        if !advice.is_empty() {
            write!(page, "<span>{}</span>", escape(advice))?;
        }
        page.push_str("</p>");
    }
    Ok(())
}

fn write_table<const N: usize>(
    page: &mut String,
    head: [&str; N],
    rows: Vec<([String; N], bool)>,
) -> Result {
    if rows.is_empty() {
        return Ok(());
    }
    page.push_str("<table><tr>");
    head.iter()
        .try_for_each(|it| write!(page, "<th>{it}</th>"))?;
    for (cells, is_mistake) in rows {
        page.push_str(if is_mistake {
            "</tr><tr class=\"no\">"
        } else {
            "</tr><tr>"
        });
        cells
            .iter()
            .try_for_each(|it| write!(page, "<td>{}</td>", escape(it)))?;
    }
    page.write_str("</tr></table>")
}

fn write_plot(page: &mut String, plot: &Plot) -> Result {
    let finite = |points: &[Point]| {
        Vec::from_iter(
            points
                .iter()
                .filter(|it| it.1.is_finite())
                .map(|it| (it.0 as f64, it.1)),
        )
    };
    let curves = [finite(&plot.undisturbed), finite(&plot.disturbed)];
    let range = |part: fn(&(f64, f64)) -> f64| {
        let all = curves.iter().flatten().map(part);
        all.clone().reduce(f64::min).zip(all.reduce(f64::max))
    };
    let Some(((first, last), (low, high))) = range(|it| it.0).zip(range(|it| it.1)) else {
        return Ok(());
    };
    let share = |value: f64, from: f64, to: f64| {
        if to > from {
            (value - from) / (to - from)
        } else {
            0.5
        }
    };
    let (right, bottom) = (WIDTH - MARGIN, HEIGHT - MARGIN);
    let x = |step| LEFT + share(step, first, last) * (right - LEFT);
    let y = |value| bottom - share(value, low, high) * (bottom - MARGIN);
    write!(
        page,
        "<figure><figcaption>{} of {}</figcaption><svg width=\"{WIDTH}\" height=\"{HEIGHT}\">\
         <path class=\"axis\" d=\"M{LEFT} {MARGIN}V{bottom}H{right}\"/>\
         <text x=\"{LEFT}\" y=\"{}\">{first}</text><text class=\"end\" x=\"{right}\" y=\"{2}\">step {last}</text>",
        escape(&plot.metric),
        escape(&plot.step),
        HEIGHT - 4.0,
    )?;
    for value in [low, high] {
        let is_usual = value == 0.0 || (1e-2..1e4).contains(&value.abs());
        let label = if is_usual {
            format!("{value:.3}")
        } else {
            format!("{value:.2e}")
        };
        write!(
            page,
            "<text class=\"end\" x=\"{}\" y=\"{:.1}\">{label}</text>",
            LEFT - 5.0,
            y(value) + 4.0
        )?;
    }
    for (class, points) in ["undisturbed", "disturbed"].iter().zip(&curves) {
        let points = String::from_iter(
            points
                .iter()
                .map(|it| format!("{:.1},{:.1} ", x(it.0), y(it.1))),
        );
        write!(page, "<polyline class=\"{class}\" points=\"{points}\"/>")?;
    }
    if let Some(step) = plot.first_difference {
        let at = x(step as f64);
        let (class, offset) = if at > WIDTH / 2.0 {
            ("end", -4)
        } else {
            ("", 4)
        };
        write!(
            page,
            "<line class=\"fault\" x1=\"{at:.1}\" x2=\"{at:.1}\" y1=\"4\" y2=\"{bottom}\"/>\
             <text class=\"{class}\" x=\"{at:.1}\" dx=\"{offset}\" y=\"12\">differs from step {step}</text>"
        )?;
    }
    write!(
        page,
        "</svg><div class=\"key\"><span><i style=\"background:var(--n1)\"></i>without a fault</span>\
         <span><i style=\"background:var(--n2)\"></i>with {}</span></div></figure>",
        escape(&plot.trial)
    )
}
