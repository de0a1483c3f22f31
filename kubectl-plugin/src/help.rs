//! Groups the subcommands in the help by task. clap can only print them as one list.

use std::fmt::Write as _;

use clap::Command;

const GROUPS: [(&str, &[&str]); 6] = [
    ("Release", &["replay", "adopt", "render", "plan", "diff", "set", "wait"]),
    ("Inspection", &["get", "watch", "explain", "history", "changes", "report", "dashboard"]),
    ("Run Control", &["approve", "pause", "resume", "expedite", "retry", "freeze", "unfreeze"]),
    ("Rollback", &["rollback", "abort", "undo"]),
    (
        "Fleet Management",
        &["enroll", "permissions", "check", "cordon", "uncordon", "rebind", "hand-over", "accept-hub"],
    ),
    ("Other", &["can-i", "version", "completion"]),
];

/// Returns the root command with a help that lists its subcommands in groups. `scripts/reference` finds the groups by
/// the ending of their headings.
pub(crate) fn group_subcommands(root: Command) -> Command {
    let heading = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let mut groups = String::new();
    // Writing to a `String` cannot fail.
    for (title, names) in GROUPS {
        let _ = writeln!(groups, "\n{heading}{title} Commands:{heading:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let alias = command.get_visible_aliases().next().map(|alias| format!(" [alias: {alias}]"));
            let _ = writeln!(
                groups,
                "  {literal}{:<13}{literal:#}{about}{}",
                command.get_name(),
                alias.unwrap_or_default()
            );
        }
    }
    let options = format!("{heading}Options:{heading:#}\n{{options}}");
    root.help_template(format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{groups}\n{options}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Arguments;

    #[test]
    fn every_subcommand_is_in_exactly_one_group() {
        let root = Arguments::command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut expected: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        expected.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, expected);
    }
}
