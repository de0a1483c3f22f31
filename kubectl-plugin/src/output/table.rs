//! Formats tables that fit the terminal, without truncating any cell.

use super::sanitize_line;

const GAP: &str = "   ";
/// Without a terminal, a longer cell does not widen its column. A DNS label fits.
const MAX_PADDED_WIDTH: usize = 63;
/// A wider column has text or lists rather than names, and is the first to leave a table that does not fit.
const MAX_NAME_WIDTH: usize = 32;

/// Formats a header and rows as a table. Columns that do not fit the terminal become labeled lines below each row.
///
/// A column whose header is in `optional` is omitted if it has no values. Otherwise, its empty cells are shown as "-".
pub(crate) fn align_columns<const COLUMNS: usize>(lines: &[[String; COLUMNS]], optional: &[&str]) -> String {
    fit_columns(lines, optional, &[])
}

/// Like [`align_columns`], but first omits the `low_priority` columns, in that order, until the table fits.
pub(crate) fn fit_columns<const COLUMNS: usize>(
    lines: &[[String; COLUMNS]],
    optional: &[&str],
    low_priority: &[&str],
) -> String {
    format_table(lines, optional, low_priority, if cfg!(test) { None } else { terminal_width() })
}

fn terminal_width() -> Option<usize> {
    let configured =
        std::env::var("COLUMNS").ok().and_then(|text| text.parse::<usize>().ok()).filter(|width| *width > 0);
    configured.or_else(|| terminal_size::terminal_size_of(std::io::stdout()).map(|(width, _)| width.0.into()))
}

fn format_table<const COLUMNS: usize>(
    lines: &[[String; COLUMNS]],
    optional: &[&str],
    low_priority: &[&str],
    limit: Option<usize>,
) -> String {
    let Some((header, rows)) = lines.split_first() else { return String::new() };
    let is_optional = |column: usize| optional.contains(&header[column].as_str());
    let mut columns: Vec<usize> =
        (0..COLUMNS).filter(|&column| !is_optional(column) || rows.iter().any(|row| !row[column].is_empty())).collect();
    let widths: [usize; COLUMNS] = std::array::from_fn(|column| {
        let lengths = lines.iter().map(|line| line[column].chars().count());
        lengths.filter(|length| limit.is_some() || *length <= MAX_PADDED_WIDTH).max().unwrap_or(0)
    });
    let limit = limit.unwrap_or(usize::MAX);
    while columns.len() > 1 && columns.iter().map(|&one| widths[one] + GAP.len()).sum::<usize>() - GAP.len() > limit {
        let omitted = low_priority.iter().find_map(|name| columns.iter().position(|&one| header[one] == *name));
        let last_wide = (1..columns.len()).rfind(|&index| widths[columns[index]] > MAX_NAME_WIDTH);
        columns.remove(omitted.or(last_wide).unwrap_or(columns.len() - 1));
    }
    let mut text = String::new();
    for (index, line) in lines.iter().enumerate() {
        // A line break in a cell could forge a row.
        let line = line.each_ref().map(|cell| sanitize_line(cell));
        let pad = |&column: &usize| {
            let cell = if line[column].is_empty() && is_optional(column) { "-" } else { line[column].as_str() };
            format!("{cell:<width$}", width = widths[column].min(limit))
        };
        let cells: Vec<String> = columns.iter().map(pad).collect();
        text.push_str(cells.join(GAP).trim_end());
        text.push('\n');
        for (column, cell) in line.iter().enumerate() {
            let is_below = !columns.contains(&column) && !low_priority.contains(&header[column].as_str());
            if index > 0 && is_below && !matches!(cell.as_str(), "" | "-") {
                text.push_str(&wrap_cell(&format!("  {}: ", header[column]), cell, 4, limit));
            }
        }
    }
    text
}

/// Formats untrusted text after a prefix. In a terminal, it wraps to lines that are aligned with its first word.
pub(crate) fn wrap(prefix: &str, text: &str) -> String {
    let limit = if cfg!(test) { None } else { terminal_width() };
    wrap_cell(prefix, &sanitize_line(text), prefix.chars().count(), limit.unwrap_or(usize::MAX))
}

/// Formats a cell as indented lines. Lines break only after spaces and commas, and never within a command.
fn wrap_cell(prefix: &str, cell: &str, indent: usize, limit: usize) -> String {
    let mut text = String::new();
    let mut line = prefix.to_owned();
    let words = cell.split_inclusive(". ").flat_map(|sentence| {
        let (prose, command) = sentence.split_at(sentence.find("kubectl ").unwrap_or(sentence.len()));
        prose.split_inclusive([' ', ',']).chain([command])
    });
    for word in words {
        if !word.trim().is_empty() && line.chars().count() + word.trim_end().chars().count() > limit {
            text = text + line.trim_end() + "\n";
            line = " ".repeat(indent);
        }
        line.push_str(word);
    }
    text + line.trim_end() + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_stays_on_one_line() {
        let text = wrap_cell("Next: ", "Run kubectl get pods -A. Then wait", 2, 16);
        assert_eq!(text, "Next: Run\n  kubectl get pods -A.\n  Then wait\n");
    }

    #[test]
    fn low_priority_columns_are_omitted_only_as_needed() {
        let lines =
            [["NAME", "RUN", "AGE", "WAITING"], ["shop", "2", "1m", "Pause"]].map(|line| line.map(str::to_owned));
        let table = |limit| format_table(&lines, &[], &["RUN", "AGE"], limit);
        assert_eq!(table(Some(20)), "NAME   AGE   WAITING\nshop   1m    Pause\n");
        assert!(table(None).contains("RUN"));
    }

    #[test]
    fn table_fits_any_width_and_keeps_every_name() {
        let objects = ["ConfigMap shop/settings"; 20].join(", ");
        let lines = [["NAME", "CHANGE", "AGE"], ["chart", objects.as_str(), "1m"], ["checkout", "a\nb", "2m"]];
        let lines = lines.map(|line| line.map(str::to_owned));
        for width in [20, 80, 120] {
            let table = format_table(&lines, &[], &[], Some(width));
            assert!(table.lines().all(|line| line.len() <= width), "{table}");
            assert_eq!(table.matches("shop/settings").count(), 20);
            assert!(table.ends_with("checkout   2m\n  CHANGE: a b\n"), "{table}");
        }
        let piped = format!("NAME       CHANGE   AGE\nchart      {objects}   1m\ncheckout   a b      2m\n");
        assert_eq!(format_table(&lines, &[], &[], None), piped);
    }
}
